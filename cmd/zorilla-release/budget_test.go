package main

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// fakePilot writes an ELF file of the given size that has one segment, and returns its path.
func fakePilot(t *testing.T, size int64, segment elf.ProgType) string {
	t.Helper()
	header := elf.Header64{
		Ident:     [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Version:   uint32(elf.EV_CURRENT),
		Phoff:     uint64(binary.Size(elf.Header64{})),
		Phentsize: uint16(binary.Size(elf.Prog64{})),
		Phnum:     1,
	}

	var data bytes.Buffer
	path := filepath.Join(t.TempDir(), "pilot")
	err := errors.Join(
		binary.Write(&data, binary.LittleEndian, header),
		binary.Write(&data, binary.LittleEndian, elf.Prog64{Type: uint32(segment)}),
		os.WriteFile(path, data.Bytes(), 0o600),
		os.Truncate(path, size),
	)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// A release fails if any of its pilots is over the budget.
func TestDistChecksBudget(t *testing.T) {
	good := fakePilot(t, maxPilotSize, elf.PT_LOAD)
	for _, tt := range []struct {
		name  string
		pilot string
		want  error
	}{
		{"at the limit", good, nil},
		{"too large", fakePilot(t, maxPilotSize+1, elf.PT_LOAD), errTooLarge},
		{"dynamic linker", fakePilot(t, 1000, elf.PT_INTERP), errDynamic},
		{"shared libraries", fakePilot(t, 1000, elf.PT_DYNAMIC), errDynamic},
	} {
		b := &builder{overlay: "already built", pilots: []string{good, tt.pilot}}
		if err := dist(t.Context(), b, t.TempDir(), nil); !errors.Is(err, tt.want) {
			t.Errorf("%s: got error %v, want %v", tt.name, err, tt.want)
		}
	}
}
