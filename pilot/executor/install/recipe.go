package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// RecipeName is the name of the recipe's file among the artefacts.
const RecipeName = "recipe.json"

// Words that stand for places in the texts of a [Recipe].
const (
	Tree  = "{tree}"  // where the packages are at the end
	Files = "{files}" // the artefacts, while they are installed
	Cache = "{cache}" // a directory beside the tree, where programs may write
)

// maxSteps limits the steps of a recipe.
const maxSteps = 64

// A Recipe says how packages are installed from artefacts.
type Recipe struct {
	Steps []Step `json:"steps"`
	// Env are variables for the workers, K=V. {K} in V is the value that K has there before.
	Env []string `json:"env,omitempty"`
	// Activate is a directory with scripts for the shell that set further variables, as conda
	// packages have them; empty: none.
	Activate string `json:"activate,omitempty"`
	// Links are made in each worker's directory: from a slash path in it to what it leads to.
	Links map[string]string `json:"links,omitempty"`
}

// A Step is a command that a host runs, in the directory of the artefacts.
type Step struct {
	Argv []string `json:"argv"`
	Env  []string `json:"env,omitempty"` // on top of what workers have
	// Lacks names what the host lacks when the command fails, for home to send it too.
	Lacks string `json:"lacks,omitempty"`
}

// ReadRecipe reads and checks a recipe.
func ReadRecipe(data []byte) (*Recipe, error) {
	r := new(Recipe)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("recipe of the packages: %w", err)
	}
	if len(r.Steps) > maxSteps {
		return nil, fmt.Errorf("recipe of the packages: %d steps", len(r.Steps))
	}
	for _, s := range r.Steps {
		if len(s.Argv) == 0 {
			return nil, errors.New("recipe of the packages: a step without a command")
		}
	}
	for from := range r.Links {
		if !filepath.IsLocal(filepath.FromSlash(from)) {
			return nil, fmt.Errorf("recipe of the packages: a link at %q", from)
		}
	}
	return r, nil
}

// at returns texts with the places in them.
func (p *Place) at(texts []string, files string) []string {
	places := strings.NewReplacer(Tree, p.Tree(), Files, files, Cache, filepath.Join(p.path, cacheName))
	list := make([]string, len(texts))
	for i, s := range texts {
		list[i] = places.Replace(s)
	}
	return list
}

// Environ returns an environment with more variables, in whose values {K} stands for what K is
// there before. An empty value takes the variable away.
func Environ(env, more []string) []string {
	for _, kv := range more {
		name, value, _ := strings.Cut(kv, "=")
		old, kept := "", make([]string, 0, len(env)+1)
		for _, had := range env {
			if v, ok := strings.CutPrefix(had, name+"="); ok {
				old = v
				continue
			}
			kept = append(kept, had)
		}
		env = kept
		value = strings.ReplaceAll(value, "{"+name+"}", old)
		if value != "" {
			env = append(env, name+"="+value)
		}
	}
	return env
}
