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
	if !IsUTF16(data) {
		return bytes.TrimPrefix(data, []byte("\uFEFF"))
	}

	var order binary.ByteOrder = binary.LittleEndian
	if data[0] == 0xfe {
		order = binary.BigEndian
	}
	units := make([]uint16, len(data)/2-1)
	for i := range units {
		units[i] = order.Uint16(data[2+2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// IsUTF16 reports whether data starts with a byte order mark of UTF-16, and has an even length.
func IsUTF16(data []byte) bool {
	return len(data)%2 == 0 && (bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")))
}
