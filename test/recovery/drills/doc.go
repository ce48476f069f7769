// Package drills is the laboratory of drills: real witnesses, Patroni and BMCs that cut the power, driven by witnessctl alone.
package drills
