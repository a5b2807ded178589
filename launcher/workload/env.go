package workload

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
)

func (r *resolver) expandEnv() error {
	env, err := ExpandEnv(r.spec.Env)
	r.job.Env = r.windows.variables(env)
	return err
}

// ExpandEnv checks the entries of Spec.Env and returns them as K=V. An entry that is only a name
// gets the value of that variable in this process.
func ExpandEnv(entries []string) (env []string, err error) {
	for _, entry := range entries {
		kv, err := expandVariable(entry)
		if err != nil {
			name, _, _ := strings.Cut(entry, "=") // the value may be a secret
			return nil, fmt.Errorf("--env %s: %w", quoted.Path(name), err)
		}
		env = append(env, kv)
	}
	return env, nil
}

// valueOf returns the last value that a list of K=V gives to the named variable, or "".
func valueOf(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

var variableName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)

func expandVariable(entry string) (string, error) {
	name, value, hasValue := strings.Cut(entry, "=")
	switch {
	case !variableName.MatchString(name):
		return "", errors.New("expected NAME=VALUE or NAME, where NAME consists of letters, digits and _ and does not start with a digit")
	case strings.HasPrefix(name, "ZORILLA_"):
		return "", errors.New("variable names that start with ZORILLA_ are reserved")
	case strings.ContainsRune(value, 0):
		return "", errors.New("the value contains a NUL byte")
	case hasValue:
		return entry, nil
	}
	value, isSet := os.LookupEnv(name)
	if !isSet {
		return "", hint.Errorf(fmt.Errorf("%s is not set in your environment", name), "use --env %s=VALUE", name)
	}
	return name + "=" + value, nil
}

// unsentVariables returns the variables of environ, as K=V, that the job neither sends to its workers nor
// withholds on purpose. It omits those for which each site has its own value, such as HOME and PATH.
func (r *resolver) unsentVariables(environ []string) []string {
	j := r.job
	settled := j.Env
	if j.Script != nil {
		settled = slices.Concat(j.Env, j.Script.Defaults, j.Script.Withheld)
	}
	isSettled := make(map[string]bool)
	for _, name := range append(variableNames(settled), j.Packages.Variables()...) {
		isSettled[name] = true
	}
	for _, entry := range j.SearchPaths {
		isSettled[entry.Variable] = true
	}
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(environ))), func(kv string) bool {
		name, value, _ := strings.Cut(kv, "=")
		return isSettled[name] || describesMachine(name, value) || r.isLeftToSites(name)
	})
}
