package inputs

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// CheckExport returns an error if the inputs of a local job, or of an earlier release, include a secret that the user
// has not chosen. They must then not be used at other machines or in a sandbox, as rerun --same would do.
func (index *Index) CheckExport(data *staging.InputSnapshot, secrets project.Secrets) error {
	if !index.Local && !index.isUnscreened {
		return nil
	}

	found := firstSecret(index.Common, data, secrets)
	for _, value := range slices.Sorted(maps.Keys(index.Own)) {
		if found == "" {
			found = index.Own[value].firstSecret(data, secrets)
		}
	}
	if found == "" {
		return nil
	}

	why := "the earlier run stayed on this machine"
	if index.isUnscreened {
		why = "the earlier run was made by an older zorilla"
	}
	err := fmt.Errorf("--same: %s, and its inputs include %s, which may hold a secret", why, found)
	return &UsageError{hint.Errorf(err, "remove --same to use the current files without their secrets")}
}

// firstSecret returns the path of a secret among the files, or "".
func (c *OwnCopy) firstSecret(data *staging.InputSnapshot, secrets project.Secrets) string {
	if c.Entries != nil {
		return firstSecret(c.Entries, data, secrets)
	}

	src := project.Resolved(c.Inputs[0].Src) // a task gets the present file
	if secrets.Check(src) != nil {
		return src
	}
	if names := secrets.LeftIn(src); len(names) > 0 {
		return filepath.Join(src, names[0])
	}
	return ""
}

// firstSecret returns the path of a secret among entries, or "".
func firstSecret(entries []staging.Entry, data *staging.InputSnapshot, secrets project.Secrets) string {
	for _, e := range entries {
		name := e.File.Path
		if e.File.Mode&(wire.ModeDir|wire.ModeLink) != 0 || IsGit(name) {
			continue
		}

		var content []byte
		if secret.NeedsContent(name, e.File.Size) {
			content, _ = data.Content(&e) // a file that cannot be read is not sent
		}
		if secret.Is(name, content) && !secrets.IsChosen(e.Source) {
			return name
		}
	}
	return ""
}
