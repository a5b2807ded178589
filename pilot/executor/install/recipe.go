package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// RecipeName is the name of the file with the [Recipe], among the files that the launcher sends for an
// installation.
const RecipeName = "recipe.json"

// Placeholders for directories in the strings of a [Recipe].
const (
	Tree  = "{tree}"  // final location of the packages
	Files = "{files}" // location of the downloaded package files during the installation
	Cache = "{cache}" // writable directory beside the installed packages
	Temp  = "{temp}"  // directory on the file system of the packages that is removed after the installation
)

// Pilot is the placeholder for the pilot's own binary. It is valid only as the program of a [Step].
const Pilot = "{pilot}"

// NoLocksCommand is the pilot's subcommand that executes its arguments with a filter that makes every call of
// flock(2) succeed. Without it, uv fails on a file system that has no locks. The steps of a recipe need no
// locks, because they run one at a time in directories of their own.
const NoLocksCommand = "nolocks"

// UnpackCommand is the pilot's subcommand that unpacks an image. Its arguments are the image's kind, its path,
// [Tree] and [Temp].
const UnpackCommand = "unpack"

// LibraryDir is the directory in [Tree] in which a fallback layer installs shared libraries.
const LibraryDir = "lib"

// LibrariesBeside is the name of the directory or link, beside a compiled program, with the libraries from the launcher.
const LibrariesBeside = ".zorilla-libraries"

// maxSteps limits the steps of a recipe.
const maxSteps = 64

// A Recipe describes how to install packages from the files that the launcher sends, such as wheels and
// archives.
type Recipe struct {
	Steps []Step `json:"steps"`
	// Env lists variables for the workers, in the form that [Environ] applies.
	Env []string `json:"env,omitempty"`
	// Activate is the optional directory etc/conda/activate.d of a conda environment. Its scripts run at the
	// end of the installation. Workers get the variables that they set, and those that the environment declares.
	Activate string `json:"activate,omitempty"`
	// Links lists the symbolic links to create in each worker's directory. It maps a slash-separated path
	// in that directory to the link's target.
	Links map[string]string `json:"links,omitempty"`
	// Image is set if the steps unpack an image. Its files keep their modes, and its packages are not listed.
	Image bool `json:"image,omitempty"`
}

// A Step is one installation command. It runs in the directory of the downloaded package files.
type Step struct {
	Argv []string `json:"argv"`
	Env  []string `json:"env,omitempty"` // variables, as K=V, that the command gets in addition to the workers' environment
	// Lacks names the prerequisite that the host lacks if the command fails. The launcher then also sends
	// that prerequisite.
	Lacks string `json:"lacks,omitempty"`
}

// ReadRecipe parses a recipe from JSON. It rejects more than 64 steps, a step without a command, and a
// link outside the worker's directory.
func ReadRecipe(data []byte) (*Recipe, error) {
	r := new(Recipe)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("invalid package recipe: %w", err)
	}
	if len(r.Steps) > maxSteps {
		return nil, fmt.Errorf("invalid package recipe: too many steps (%d)", len(r.Steps))
	}
	for _, s := range r.Steps {
		if len(s.Argv) == 0 {
			return nil, errors.New("invalid package recipe: a step has no command")
		}
	}
	for from := range r.Links {
		if name := filepath.FromSlash(from); !filepath.IsLocal(name) || filepath.Clean(name) == "." {
			return nil, fmt.Errorf("invalid package recipe: link %q is outside the working directory", from)
		}
	}
	return r, nil
}

// expand returns a copy of texts with the placeholders expanded.
func (p *Place) expand(texts []string, files string) []string {
	places := strings.NewReplacer(Tree, p.Tree(), Files, files, Cache, filepath.Join(p.path, cacheName), Temp, filepath.Join(p.path, tempName))
	list := make([]string, len(texts))
	for i, s := range texts {
		list[i] = places.Replace(s)
	}
	return list
}

// MoveCache returns a copy of the variables of the packages in dir, in which the directory cache replaces [Cache].
func MoveCache(env []string, dir, cache string) []string {
	moved := make([]string, len(env))
	for i, kv := range env {
		moved[i] = strings.ReplaceAll(kv, filepath.Join(dir, cacheName), cache)
	}
	return moved
}

// Environ returns env with the variables in more applied. In the value of a variable K, {K} expands to the
// previous value of K. An empty value removes the variable. The form K?=V applies only if K has no value, and
// K+=V applies only if it has one.
func Environ(env, more []string) []string {
	for _, kv := range more {
		name, value, _ := strings.Cut(kv, "=")
		name, ifEmpty := strings.CutSuffix(name, "?")
		name, ifSet := strings.CutSuffix(name, "+")
		old := ""
		kept := make([]string, 0, len(env)+1)
		for _, had := range env {
			if v, ok := strings.CutPrefix(had, name+"="); ok {
				old = v
				continue
			}
			kept = append(kept, had)
		}
		unmet := (ifEmpty && old != "") || (ifSet && old == "")
		if unmet {
			continue
		}
		env = kept
		value = strings.ReplaceAll(value, "{"+name+"}", old)
		if value != "" {
			env = append(env, name+"="+value)
		}
	}
	return env
}
