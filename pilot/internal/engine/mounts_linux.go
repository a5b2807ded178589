package engine

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// parseMounts decodes the mounts in the arguments of [Engine.Command].
func parseMounts(args []string) (mounts []mountns.Bind) {
	for ; len(args) >= 3; args = args[3:] {
		mounts = append(mounts, mountns.Bind{Real: args[0], Path: args[1], ReadOnly: args[2] == "ro"})
	}
	return mounts
}

// prepareMounts adds the mounts that every container has, and returns all in the form SOURCE:TARGET:MODE. It
// creates the container's /tmp in the directory state.
func (s *settings) prepareMounts(state string, mounts []mountns.Bind) (options []string, err error) {
	tmp := filepath.Join(state, "container-tmp")
	if err := os.Mkdir(tmp, 0o700); err != nil {
		return nil, err
	}

	mounts = append([]mountns.Bind{
		{Path: "/tmp", Real: tmp},
		{Path: s.Program, Real: s.Program, ReadOnly: true},
	}, mounts...)
	slices.SortStableFunc(mounts, func(a, b mountns.Bind) int { return strings.Count(a.Path, "/") - strings.Count(b.Path, "/") })

	for i, m := range mounts {
		if slices.ContainsFunc(mounts[i+1:], func(later mountns.Bind) bool { return later.Path == m.Path }) {
			continue // Docker and Podman reject duplicates
		}
		for _, path := range []string{m.Real, m.Path} {
			if strings.ContainsAny(path, `:,\`) {
				return nil, fmt.Errorf("cannot mount %s, because the path contains a colon, comma or backslash", path)
			}
		}

		// Apptainer creates no mount point inside another mount, and those of Docker would belong to root.
		if rest, ok := strings.CutPrefix(m.Path, "/tmp/"); ok {
			if err := createMountPoint(filepath.Join(tmp, rest), m.Real); err != nil {
				return nil, err
			}
		}
		options = append(options, m.Real+":"+m.Path+":"+modeOf(m))
	}
	return options, nil
}

// createMountPoint creates a directory at path if source is a directory, and otherwise an empty file.
func createMountPoint(path, source string) error {
	info, err := os.Stat(source)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return os.MkdirAll(path, 0o700)
	}
	return cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600))
}
