package project

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// vcsDirs lists the metadata directories of version control systems.
var vcsDirs = []string{".git", ".hg", ".svn", ".jj", ".bzr"}

// isPrivate reports whether an entry of a project is sent only when it is named explicitly. That applies
// to version control metadata, passwords, keys, and the list of the user's sites.
func isPrivate(dir string, d fs.DirEntry) bool {
	return hasPrivateName(d.Name()) || (d.Type().IsRegular() && hasPrivateContent(dir, d.Name()))
}

// HoldsCredentials reports whether an entry of dir is private for another reason than version control.
func HoldsCredentials(dir, name string, isRegular bool) bool {
	return (hasPrivateName(name) && !slices.Contains(vcsDirs, strings.ToLower(name))) || (isRegular && hasPrivateContent(dir, name))
}

// hasPrivateContent reports whether a regular file has a password or a private key.
func hasPrivateContent(dir, name string) bool {
	read := func() []byte {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		return text
	}
	return hasLogin(strings.ToLower(name), read) || isKey(dir, name)
}

// hasPrivateName reports whether a file or directory is private whatever it contains. Case does not matter,
// because many file systems ignore it.
func hasPrivateName(name string) bool {
	name = strings.ToLower(name)
	if kind, ok := strings.CutPrefix(name, ".env."); ok { // .env.example has no secrets, but .env.local does
		return !slices.Contains([]string{"example", "sample", "template", "dist"}, kind)
	}
	return slices.Contains(vcsDirs, name) || slices.Contains([]string{".ssh", ".aws", "jmxremote.password", ".netrc", "_netrc", "sites.toml", ".env"}, name)
}

// hasLogin reports whether a file of settings has a password. It calls read only if the file may have one.
func hasLogin(name string, read func() []byte) bool {
	if slices.Contains(registrySettings, name) {
		return password.Match(read())
	}
	return condaLists.MatchString(name) && channelSecret.Match(read())
}

// registrySettings lists files that may hold a password for a package registry. No site needs that
// password.
var (
	registrySettings = []string{".npmrc", ".pypirc", "pip.conf", "uv.toml", ".git-credentials"}
	password         = lazyregexp.New(`(?i)(_auth|_authToken|password)\s*[=:]|://[^/\s]+@`)
)

var (
	// condaLists matches the names of files that list conda packages. No site needs these files.
	condaLists = lazyregexp.New(`^(.*environment.*\.ya?ml|.*conda-lock.*\.ya?ml|conda-.*\.lock|pixi\.lock|(spec-file|explicit).*\.txt|\.(conda|mamba)rc)$`)
	// channelSecret matches a password or token in the URL of a channel, but not the name of a variable.
	channelSecret = lazyregexp.New(`://[^/\s:]+:[^/\s$][^/\s]*@|://[^/\s]+/t/[^/\s$]+/`)
)

// privateKey is a part of the first line of a private key.
const privateKey = "PRIVATE KEY-----"

// hasKeyName reports whether a file has the name of a private key in a format without that line.
func hasKeyName(name string) bool {
	isKeyStore := strings.HasSuffix(name, "keystore.jks") || filepath.Ext(name) == ".keystore" // a trust store has no private key
	return isKeyStore || slices.Contains([]string{".ppk", ".p12", ".pfx"}, filepath.Ext(name))
}

// isKey reports whether a file is a private key.
func isKey(dir, name string) bool {
	lower := strings.ToLower(name)
	ext := filepath.Ext(lower)
	isSSHIdentity := ext == "" && strings.HasPrefix(lower, "id_")
	switch {
	case hasKeyName(lower):
		return true
	case ext != ".pem" && ext != ".key" && !isSSHIdentity:
		return false
	}

	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 4096)
	n, _ := f.Read(head)
	return bytes.Contains(head[:n], []byte(privateKey))
}

func has(list []fs.DirEntry, name string) bool {
	return slices.ContainsFunc(list, func(d fs.DirEntry) bool { return d.Name() == name })
}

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
