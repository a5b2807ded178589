package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// vcsDirs lists the metadata directories of version control systems.
var vcsDirs = []string{".git", ".hg", ".svn", ".jj", ".bzr"}

// isPrivate reports whether an entry of dir is sent only when it is named explicitly. That applies to secrets, and to
// the metadata of version control.
func isPrivate(dir string, d fs.DirEntry) bool {
	return isVCS(d.Name()) || isSecretEntry(filepath.Join(dir, d.Name()), d)
}

// isVCS reports whether a name is one of [vcsDirs]. Case does not matter, because many file systems ignore it.
func isVCS(name string) bool { return slices.Contains(vcsDirs, strings.ToLower(name)) }

// IsInVCS reports whether a slash-separated path is in the metadata of version control. The content of git-annex is not.
func IsInVCS(file string) bool {
	top, _, _ := strings.Cut(file, annexDir)
	return slices.ContainsFunc(strings.Split(top, "/"), isVCS)
}

// isSecretEntry reports whether the entry at a local path is a secret by its own name or content.
func isSecretEntry(file string, d fs.DirEntry) bool {
	if !d.Type().IsRegular() {
		return hasSecretName(file, d)
	}
	info, err := d.Info()
	return err == nil && secret.IsLocal(file, info.Size())
}

// hasSecretName is like [isSecretEntry], but reads no file.
func hasSecretName(file string, d fs.DirEntry) bool {
	if d.IsDir() {
		return secret.HasDirName(filepath.ToSlash(file))
	}
	return secret.HasName(filepath.ToSlash(file))
}

// IsSecret reports whether a local path is a secret by its last name, or by the content that it leads to. The path need
// not exist.
func IsSecret(file string) bool {
	info, err := os.Stat(file)
	if err != nil {
		return secret.HasName(filepath.ToSlash(file))
	}
	return isSecretEntry(file, fs.FileInfoToDirEntry(info))
}

func has(list []fs.DirEntry, name string) bool {
	return slices.ContainsFunc(list, func(d fs.DirEntry) bool { return d.Name() == name })
}

// sitesFile is the usual name of the list of the user's sites. No worker needs it.
const sitesFile = "sites.toml"

// Names of the entries that zorilla creates in a project.
const (
	RunsDir     = "zorilla-runs" // holds the default output directories
	lastResults = "zorilla-last" // links to the results of the newest run
)

// IsRuns reports whether a path is the directory of the default output directories, or the link to the newest one.
// They are sent only when they are named explicitly.
func IsRuns(dir string) bool {
	name := filepath.Base(dir)
	return name == lastResults || name == RunsDir
}

// IsResults reports whether dir holds the results of a run, or is zorilla's link to them.
func IsResults(dir string) bool {
	if IsRuns(dir) {
		return true
	}
	name := filepath.Base(dir)
	isDefaultOut := filepath.Base(filepath.Dir(dir)) == RunsDir && wire.SessionID(name).Validate() == nil
	if isDefaultOut { // the run may still be in progress
		return strings.TrimSpace(string(readIn(dir, gitRules))) == "*" || exists(filepath.Join(dir, "report.json"))
	}
	return exists(filepath.Join(dir, "report.json")) && exists(filepath.Join(dir, "receipt.json"))
}

// IsWithheld reports whether an entry of dir is no part of a package's sources, because it is private or
// holds the results of a run.
func IsWithheld(dir string, d fs.DirEntry) bool {
	mayBeResults := !d.Type().IsRegular() || d.Name() == lastResults // that link may be a text file
	return isPrivate(dir, d) || (mayBeResults && IsResults(filepath.Join(dir, d.Name())))
}
