// The parts of an image for a Raspberry Pi that are not our own: prebuilt, and pinned
// here, so that no other build has to load them. image/rpi.sh brings them.
module github.com/quorate/quorate/image/rpi

go 1.27.0

require (
	github.com/gokrazy/firmware v0.0.0-20260916135839-f966a2e0e4b0
	github.com/gokrazy/kernel.rpi v0.0.0-20260911133309-2cbf751e3f2a
)
