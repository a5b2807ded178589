package condaenv

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// ActivateDir is the directory of an environment's activation scripts, relative to its prefix.
const ActivateDir = "etc/conda/activate.d"

// activateScript reads the scripts in the directory $1. It then prints the exported variables, each followed
// by a NUL byte. The env of macOS has no option for that.
const activateScript = `for script in "$1"/*.sh; do . "$script"; done >&2
for name in $(compgen -e); do printf '%s=%s\0' "$name" "${!name}"; done`

// Activate returns the variables that activating the environment prefix sets or changes, if the variables were
// base before. It runs the environment's activation scripts with bash, so the environment must be trusted.
func Activate(prefix string, base map[string]string) (map[string]string, error) {
	set := map[string]string{
		"PATH":         strings.Join(append(command.CondaProgramDirs(runtime.GOOS, prefix), base["PATH"]), string(os.PathListSeparator)),
		"CONDA_PREFIX": prefix,
	}
	configured, err := Variables(prefix)
	if err != nil {
		return nil, err
	}
	maps.Copy(set, configured)
	dir := filepath.Join(prefix, ActivateDir)
	entries, _ := os.ReadDir(dir) // most environments have no scripts
	if !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return filepath.Ext(e.Name()) == ".sh" }) || filepath.Separator != '/' {
		return set, nil
	}

	c := tool.Command{Program: "bash", Args: []string{"--norc", "-c", activateScript, "bash", dir}, OnlyEnv: true, IsQuestion: true}
	for _, variables := range []map[string]string{base, set} {
		for name, value := range variables {
			c.Env = append(c.Env, name+"="+value)
		}
	}
	out, err := tool.Runner{}.Run(context.Background(), c)
	if err != nil {
		return nil, fmt.Errorf("run the scripts in %s: %w", dir, err)
	}

	for kv := range strings.SplitSeq(string(out.Stdout), "\x00") {
		name, value, _ := strings.Cut(kv, "=")
		if value != base[name] && !slices.Contains([]string{"_", "SHLVL", "PWD", "OLDPWD"}, name) && !strings.HasPrefix(name, "CONDA_BACKUP_") {
			set[name] = value
		}
	}
	return set, nil
}
