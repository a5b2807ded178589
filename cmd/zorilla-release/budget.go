package main

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"slices"
)

// maxPilotSize is the size limit of a release's pilot in bytes. The pilot must be small because every run uploads
// it to each site.
const maxPilotSize = 18 << 20

// Errors of [checkBudget].
var (
	errTooLarge = errors.New("the pilot is too large")
	errDynamic  = errors.New("the pilot is not statically linked")
)

// checkBudget returns an error unless the pilot at path is small and statically linked.
func checkBudget(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if len(data) > maxPilotSize {
		return fmt.Errorf("%w: it has %d bytes, and the limit is %d", errTooLarge, len(data), maxPilotSize)
	}

	program, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return err
	}
	needsLoader := func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC }
	if slices.ContainsFunc(program.Progs, needsLoader) {
		return errDynamic
	}
	return nil
}
