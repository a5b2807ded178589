package gat

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
)

// Limits of job specifications and identifiers.
const (
	MaxStdin = 64 << 10 // bytes of JobSpec.Stdin
	MaxCount = 10_000   // jobs of one Submit
	maxJobID = 256
)

// Validate checks the specification without contacting a site. [Site] calls it before a submission, and
// backends may call it too.
func (s JobSpec) Validate() error {
	if strings.ContainsFunc(s.Name, func(r rune) bool { return !isNameRune(r) }) {
		return fmt.Errorf("job name %q: only letters, digits, '.', '_' and '-' are allowed", s.Name)
	}
	if s.Count < 0 || s.Count > MaxCount {
		return fmt.Errorf("job count %d is not between 1 and %d", s.Count, MaxCount)
	}
	if len(s.Stdin) > MaxStdin {
		return fmt.Errorf("the job's standard input has %d bytes: at most %d are allowed", len(s.Stdin), MaxStdin)
	}
	if s.Stderr != "" && !absolute(s.Stderr) {
		return fmt.Errorf("the job's output path %q is not absolute", s.Stderr)
	}
	if len(s.Argv) > 0 && len(s.Files) == 0 && !absolute(s.Argv[0]) {
		return fmt.Errorf("the job's program %q is not an absolute path", s.Argv[0])
	}

	if err := s.validateFiles(); err != nil {
		return err
	}
	if err := s.Resources.validate(); err != nil {
		return err
	}
	return validate(s.Argv, s.Env, s.Dir, s.Stderr)
}

func (s JobSpec) validateFiles() error {
	if len(s.Files) == 0 {
		return nil
	}
	if s.Dir != "" {
		return fmt.Errorf("a job with files runs in their directory, so it cannot have the working directory %q", s.Dir)
	}

	if len(s.Files) > MaxJobFiles {
		return fmt.Errorf("the job has %d files: at most %d are allowed", len(s.Files), MaxJobFiles)
	}
	if len(s.Argv) > 0 && !absolute(s.Argv[0]) && !strings.HasPrefix(s.Argv[0], "./") {
		return fmt.Errorf("the job's program %q must be an absolute path, or ./NAME for one of the job's files", s.Argv[0])
	}

	size := 0
	names := make(map[string]bool)
	for _, f := range s.Files {
		if !plainName(f.Name) || names[f.Name] {
			return fmt.Errorf("job file %q: the name must be unique, start with a letter, and contain only letters, digits, '.', '_' and '-'", f.Name)
		}
		names[f.Name] = true
		if f.Mode&^fs.ModePerm != 0 {
			return fmt.Errorf("job file %q: mode %v may contain only permission bits", f.Name, f.Mode)
		}
		size += len(f.Data)
	}

	if size > MaxJobFileSize {
		return fmt.Errorf("the job's files have %d bytes: at most %d are allowed", size, MaxJobFileSize)
	}
	return nil
}

func isLetter(r rune) bool { return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') }

// isNameRune reports whether r may appear in the name of a job or of its files.
func isNameRune(r rune) bool {
	digit := '0' <= r && r <= '9'
	return isLetter(r) || digit || strings.ContainsRune("._-", r)
}

// plainName reports whether name is valid for a [JobFile]. Valid names have no special meaning to shells
// or schedulers.
func plainName(name string) bool {
	if name == "" || len(name) > 64 {
		return false
	}
	for i, r := range name {
		if !isNameRune(r) || (i == 0 && !isLetter(r)) {
			return false
		}
	}
	return true
}

func (r Resources) validate() error {
	switch {
	case r.Shape < Array || r.Shape > Multi:
		return fmt.Errorf("invalid shape %d: must be array, single or multi", r.Shape)
	case min(r.Nodes, r.Cores, r.GPUs) < 0, min(r.Memory, r.Disk) < 0, min(r.Walltime, r.MinWalltime, r.Warning) < 0:
		return errors.New("resources cannot be negative")
	case r.Nodes > 1 && r.Shape != Multi:
		return fmt.Errorf("a job with %d nodes requires the shape multi", r.Nodes)
	}
	for _, text := range append([]string{r.Queue, r.Account, r.Constraint, r.Image}, r.Native...) {
		if i := strings.IndexFunc(text, func(c rune) bool { return c < ' ' || c == 0x7f }); i >= 0 {
			return fmt.Errorf("the scheduler setting %q contains a control character", text)
		}
	}
	return nil
}

// Validate checks the command without contacting a site. [Site] calls it before running a command, and
// backends may call it too.
func (c Command) Validate() error {
	if c.Input != "" {
		return errors.New("only commands inside jobs can have an input file")
	}
	return validate(c.Argv, c.Env, c.Dir, "")
}

// ValidateInside is Validate for a command of an [Insider].
func (c Command) ValidateInside() error {
	if c.Input != "" && !absolute(c.Input) {
		return fmt.Errorf("the input %q is not an absolute path", c.Input)
	}
	return validate(c.Argv, c.Env, c.Dir, c.Input)
}

func validate(argv, env []string, dir, out string) error {
	if len(argv) == 0 || argv[0] == "" {
		return errors.New("no program given")
	}
	for _, kv := range env {
		if strings.IndexByte(kv, '=') < 1 {
			name, _, _ := strings.Cut(kv, "=")
			return fmt.Errorf("environment entry %q is not of the form NAME=VALUE", name)
		}
		if strings.IndexByte(kv, 0) >= 0 {
			return errors.New("an environment entry contains a NUL byte")
		}
	}

	for _, a := range argv {
		if strings.IndexByte(a, 0) >= 0 {
			return errors.New("an argument contains a NUL byte")
		}
	}
	if strings.IndexByte(dir, 0) >= 0 || strings.IndexByte(out, 0) >= 0 {
		return errors.New("a path contains a NUL byte")
	}
	return nil
}

// absolute reports whether path is absolute on Unix or on this machine's operating system.
func absolute(path string) bool {
	return strings.HasPrefix(path, "/") || filepath.IsAbs(path)
}

// Validate returns an error unless id consists of 1 to 256 printable ASCII characters without white space.
func (id JobID) Validate() error {
	if id == "" || len(id) > maxJobID {
		return fmt.Errorf("the job ID is %d bytes long: 1 to %d are allowed", len(id), maxJobID)
	}
	for i := range len(id) {
		if id[i] <= ' ' || id[i] > '~' {
			return fmt.Errorf("job ID %q: only printable ASCII without white space is allowed", string(id))
		}
	}
	return nil
}
