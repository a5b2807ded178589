package boot

import (
	"errors"
	"strings"
)

// LeaseEnded is in what an agent writes to its standard error that nobody let join in time.
const LeaseEnded = "the lease ended"

// ExitNoAgent is the exit status of a bridge that finds no agent to answer: EX_UNAVAILABLE
// of sysexits(3), which no shell uses for a reason of its own.
const ExitNoAgent = 69

// A SetupError says that a line of a site's setup failed, so that no worker can run there.
type SetupError struct {
	At  string // where the user has written them
	Err error
}

const setupFailed = "setup: "

func (e *SetupError) Error() string {
	text := setupFailed + e.Err.Error()
	if e.At != "" {
		text += " (" + e.At + ")"
	}
	return text
}

func (e *SetupError) Unwrap() error { return e.Err }

// SetupErrorIn finds a [SetupError] in what an agent said, in its last words or as the reason why
// it left.
func SetupErrorIn(text string) (*SetupError, bool) {
	rest, ok := after(setupFailed, text)
	if !ok {
		return nil, false
	}
	return &SetupError{Err: errors.New(rest)}, true
}

// A MissingError says that a host has not the program that workers need.
type MissingError struct {
	Program string
	Module  string // that has it; empty when none was found
}

const (
	missing    = "missing program: "
	inModule   = ", which is in the module "
	missingGPU = "missing GPU: "
)

func (e *MissingError) Error() string {
	if e.Module == "" {
		return missing + e.Program
	}
	return missing + e.Program + inModule + e.Module
}

// MissingErrorIn finds a [MissingError] as [SetupErrorIn] finds a SetupError.
func MissingErrorIn(text string) (*MissingError, bool) {
	rest, ok := after(missing, text)
	program, module, _ := strings.Cut(rest, inModule)
	return &MissingError{Program: program, Module: module}, ok
}

// MissingGPU returns the error of a host that has no GPU of a model, but those of other names.
func MissingGPU(model string, others []string) error {
	text := missingGPU + "there is no GPU named " + model
	if len(others) > 0 {
		text += ", only " + strings.Join(others, ", ")
	}
	return errors.New(text)
}

// MissingGPUIn finds the text of such an error in what an agent said.
func MissingGPUIn(text string) (string, bool) { return after(missingGPU, text) }

// after returns the line that follows a beginning in what an agent said.
func after(beginning, text string) (rest string, ok bool) {
	if _, rest, ok = strings.Cut("\n"+text, "\n"+beginning); !ok {
		if _, rest, ok = strings.Cut(text, "zorilla-pilot: "+beginning); !ok {
			return "", false
		}
	}
	rest, _, _ = strings.Cut(rest, "\n")
	return rest, true
}
