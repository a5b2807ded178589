// Package textfiletest writes a text again as editors and people save it, for tests of the code that reads users' files.
package textfiletest

import (
	"encoding/binary"
	"math/rand/v2"
	"strings"
	"unicode/utf16"
)

// Seeds is the number of seeds that a test should try. They cover each pair of an encoding and a line ending.
const Seeds = 64

// Alter returns a text, whose lines end with line feeds, in a form that the seed chooses. It may have a byte order mark,
// be UTF-16, lack its last line end, and have empty lines after the first. Its lines end with one of lineEnds, of which
// there may be up to four.
func Alter(seed int, text string, lineEnds ...string) []byte {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	lineEnd := lineEnds[seed/4%len(lineEnds)]

	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSuffix(line, "\n") + lineEnd)
		if random.IntN(4) == 0 {
			b.WriteString(lineEnd)
		}
	}
	text = b.String()
	if random.IntN(3) == 0 {
		text = strings.TrimRight(text, "\r\n")
	}

	const mark = "\uFEFF"
	switch seed % 4 {
	case 1:
		return []byte(mark + text)
	case 2:
		return wide(mark+text, binary.LittleEndian)
	case 3:
		return wide(mark+text, binary.BigEndian)
	}
	return []byte(text)
}

// LineEnds lists the line endings of Unix, Windows, old Macs, and a Windows program that adds its own carriage return.
func LineEnds() []string { return []string{"\n", "\r\n", "\r", "\r\r\n"} }

func wide(text string, order binary.AppendByteOrder) (data []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return data
}
