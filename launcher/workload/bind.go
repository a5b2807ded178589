package workload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// splitBinds splits the values of --bind at commas, as Apptainer does.
func splitBinds(values []string) (binds []string) {
	for _, value := range values {
		binds = append(binds, strings.Split(value, ",")...)
	}
	return binds
}

// cutBind splits a value of --bind into its source and the rest, which is empty or begins with a colon.
func cutBind(text string) (source, rest string) {
	volume := filepath.VolumeName(text)
	source, _, _ = strings.Cut(text[len(volume):], ":")
	return volume + source, text[len(volume)+len(source):]
}

// bindTarget returns the path at which a value of --bind appears, or "" if the value is invalid.
func bindTarget(text string) string {
	if _, rest := cutBind(text); hasTarget(rest) {
		text = "." + rest // the source may be in the syntax of this machine
	}
	bind, _ := wire.ParseBind(text) // an invalid value is reported later
	return bind.Target
}

// bindTargets returns the targets of the valid values of --bind.
func bindTargets(binds []string) (targets []string) {
	for _, text := range binds {
		if target := bindTarget(text); target != "" {
			targets = append(targets, target)
		}
	}
	return targets
}

// hasTarget reports whether the rest from [cutBind] names a target.
func hasTarget(rest string) bool { return !slices.Contains([]string{"", ":ro", ":rw"}, rest) }

// isRelative reports whether the source of a bind is relative to the current directory.
func isRelative(source string) bool {
	return source != "" && !filepath.IsAbs(source) && !strings.HasPrefix(source, "/") && !strings.HasPrefix(source+"/", "~/")
}

// AbsoluteBinds returns the values of --bind with absolute sources, for jobs that start in other directories. A
// relative source must be inside the project root.
func AbsoluteBinds(values []string, root string) ([]string, error) {
	binds := splitBinds(values)
	for i, text := range binds {
		source, rest := cutBind(text)
		if !isRelative(source) || !hasTarget(rest) {
			continue
		}

		dir, err := os.Getwd()
		if err != nil {
			return nil, err
		}
		file := filepath.Join(project.Real(dir), source)
		if !disk.IsInside(root, project.Resolved(file)) {
			return nil, hint.Errorf(fmt.Errorf("--bind %s: the path is outside the project", text), "for a path on the workers' hosts, write it with a leading /")
		}
		binds[i] = file + rest
	}
	return binds, nil
}

// sendBinds sends the sources of --bind that belong to the project, and makes them relative to the worker's directory.
// Such a bind has a target. Its source is relative, or is an absolute path inside the project.
func sendBinds(j *Job, boundary project.Boundary) error {
	boundary.Granted = nil // --input grants a copy of a file, not a mount
	j.Binds = slices.Clone(j.Binds)
	for i, text := range j.Binds {
		if j.Sweep != nil && j.Sweep.HasPlaceholder(text) {
			return hint.Errorf(errors.New("--bind "+text+": all tasks have the same mounts"), "bind the parent directory, and use the placeholder in the command")
		}

		source, rest := cutBind(text)
		file := j.Path(source)
		if below, ok := strings.CutPrefix(source, "~/"); ok {
			home, _ := os.UserHomeDir() // without a home directory, the path is not in the project
			file = filepath.Join(home, below)
		}
		if err := boundary.CheckLink(file); err != nil {
			return fmt.Errorf("--bind: %w", err)
		}

		switch isInside := j.Project != nil && j.Project.Files.Holds(file); {
		case !hasTarget(rest), !isRelative(source) && !isInside:
			continue
		case j.Project == nil:
			return hint.Errorf(errors.New("--bind "+text+": the job has no project"), "remove --dir none")
		}

		at, err := j.Project.Files.Bind(file)
		if err != nil {
			return fmt.Errorf("--bind %s: %w", text, err)
		}
		j.Binds[i] = "./" + at + rest // without "./", a directory with the name "~" would be the host's home
		if _, err := wire.ParseBind(j.Binds[i]); err != nil {
			return fmt.Errorf("--bind %s: %w", text, err)
		}
		if !exists(file) {
			j.Remarks = append(j.Remarks, fmt.Sprintf("--bind: %s does not exist, so workers get an empty directory", source))
		}
	}
	return nil
}
