// Package gpio powers a host off through a relay that is wired to the GPIO lines of a witness, and
// confirms that the power is off. README.md describes the driver.
package gpio
