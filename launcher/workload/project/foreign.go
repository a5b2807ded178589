package project

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// CheckForeign returns an error if the command names a secret, or a path outside the project, that is no input. It is for
// a command from somebody else's record, which the user has not typed. Call it after the arguments of all tasks have been
// added.
func (p *Project) CheckForeign() error {
	secrets := p.local.secrets
	named := slices.Concat(slices.Sorted(maps.Keys(secrets.Files)), slices.Sorted(maps.Keys(secrets.Dirs)))
	for _, o := range p.Files.places {
		if o.kind.isInCommand() {
			named = append(named, o.src)
		}
	}

	for _, file := range named {
		if file == "" { // see [NewSecrets]
			continue
		}
		if err := secrets.CheckForeign(p.Root, file); err != nil {
			return err
		}
	}
	return nil
}

// CheckForeign is [Project.CheckForeign] for one path. Root is the project's directory.
func (s Secrets) CheckForeign(root, file string) error {
	real := physical(file)
	untyped := Secrets{Start: s.Start, Own: s.Own, Inputs: s.Inputs}

	var problem string
	switch {
	case s.isInput(real):
		return nil
	case untyped.find(file) != "":
		problem = "may hold a secret"
	case !in(root, real):
		problem = "is outside the project"
	default:
		return nil
	}

	input := file
	if !exists(file) {
		input = filepath.Dir(file)
	}
	err := fmt.Errorf("%s %s, and the command that names it comes from a record that is not yours", Shown(s.Start, file), problem)
	return hint.Errorf(err, "if the job may have it, add --input %s", ShellArgument(Shown(s.Start, input)))
}
