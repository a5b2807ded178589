// Package bom decodes text files that start with a byte order mark.
package bom

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// UTF8 returns the content of a text file as UTF-8 without a byte order mark. Editors on Windows
// write such a mark, and PowerShell writes UTF-16, which is recognized by its mark. Any other
// content is returned unchanged.
func UTF8(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case len(data)%2 == 0 && bytes.HasPrefix(data, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\uFEFF"))
	}
	units := make([]uint16, len(data)/2-1)
	for i := range units {
		units[i] = order.Uint16(data[2+2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}
