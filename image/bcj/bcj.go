// Package bcj makes a program for amd64 compress better, as the "branch, call, jump" filter
// of xz(1) does. Instructions name their target by its distance, so a thousand calls of one
// function are a thousand different texts; by its place they are one. zstd has no such
// filter, and xz takes several times as long to unpack.
package bcj

import (
	"encoding/binary"
	"errors"
)

// Suffix ends the name of a file that [Encode] has made.
const Suffix = ".bcj"

const trailer = 8 // bytes that say how much is code

// Encode returns a program whose first bytes are code, filtered. Whatever these really are,
// [Decode] gives them back.
func Encode(program []byte, code int) []byte {
	out := append(make([]byte, 0, len(program)+trailer), program...)
	shift(out[:code], 1)
	return binary.LittleEndian.AppendUint64(out, uint64(code))
}

// Decode undoes [Encode] in place, and returns the part of data that is the program.
func Decode(data []byte) ([]byte, error) {
	size := len(data) - trailer
	if size < 0 || binary.LittleEndian.Uint64(data[size:]) > uint64(size) {
		return nil, errors.New("this is no filtered program")
	}
	shift(data[:binary.LittleEndian.Uint64(data[size:])], -1)
	return data[:size], nil
}

const (
	call    = 1 // the distance follows
	operand = 2 // it follows the next byte, if that says "relative to this instruction"
)

// opcodes are CALL; CMP with a small number, MOV and LEA.
var opcodes = [256]byte{0xe8: call, 0x83: operand, 0x8b: operand, 0x8d: operand}

// shift adds to each distance its place, or takes that away. It looks only at bytes that it
// does not change, so both ways find the same distances.
func shift(code []byte, sign int) {
	for i := 0; i < len(code)-5; i++ {
		kind := opcodes[code[i]]
		if kind == 0 || kind == operand && code[i+1]&0xc7 != 0x05 {
			continue
		}
		i += int(kind)
		binary.LittleEndian.PutUint32(code[i:], binary.LittleEndian.Uint32(code[i:])+uint32(sign*(i+4)))
		i += 3
	}
}
