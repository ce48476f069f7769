// Package memory checks that routing costs almost no memory on witnesses that do not use it.
package memory
