package secret

import (
	"bytes"
	"crypto/x509"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Limits of the content that is examined, in bytes.
const (
	// MaxUnnamed is the size of the largest file that is examined whatever its name is. It is more than a key with its
	// certificates needs, and keeps the scan of a project from reading its data.
	MaxUnnamed = 32 << 10
	// MaxHead is how much of a larger file is examined, if [SuggestsContent] is true for it.
	MaxHead = 256 << 10
)

// NeedsContent reports whether [HasContent] must examine a regular file with the given slash-separated path and size.
func NeedsContent(file string, size int64) bool {
	isSmall := size <= MaxUnnamed && !isInstalled(file)
	return size > 0 && (isSmall || SuggestsContent(file))
}

// SuggestsContent reports whether the name of a file is that of a key, or of settings that may have a password. Any other
// file is a secret by its content only if that has one of the [KeyMarkers].
func SuggestsContent(file string) bool {
	parent, name := split(file)
	return hasKeyName(name) || loginPattern(parent, name) != nil
}

// HasContent reports whether the content of a file makes it a secret.
func HasContent(file string, content []byte) bool {
	content = content[:min(len(content), MaxHead)]
	parent, name := split(file)
	if login := loginPattern(parent, name); login != nil && login.Match(content) {
		return true
	}

	hasMarker := slices.ContainsFunc(KeyMarkers(), func(marker string) bool { return bytes.Contains(content, []byte(marker)) })
	if !hasMarker {
		return hasKeyName(name) && isBinaryKey(content)
	}
	isOnlyKeys := hasKeyName(name) || bytes.HasPrefix(content, []byte("-----BEGIN "))
	return isOnlyKeys || textKey.Match(content)
}

// KeyMarkers returns texts of which every private key in a text format contains one.
func KeyMarkers() []string {
	return []string{"PRIVATE KEY", "PuTTY-User-Key-File-", "AGE-SECRET-KEY-1", "client-key-data"}
}

// textKey matches a private key of PEM, OpenSSH or OpenPGP, also inside a string of JSON or YAML; of PuTTY; of age; and of
// a kubeconfig. It requires a part of the key itself, because programs that parse keys contain their first lines too.
var textKey = lazyregexp.New(`PRIVATE KEY( BLOCK)?-----(\s|\\[nr]|["',+#]|[A-Z][\w-]+: [^\n\\]*)*[A-Za-z0-9+/\\]{40}|` +
	`(?m:^)Private-Lines: \d|AGE-SECRET-KEY-1[A-Z0-9]{58}|client-key-data"?: *"?[A-Za-z0-9+/]{40}`)

// hasKeyName reports whether a file has a name that is usual for keys. It may also be a certificate, or data.
func hasKeyName(name string) bool {
	switch path.Ext(name) {
	case ".pem", ".key", ".der", ".p8", ".pk8":
		return true
	}
	return false
}

// isBinaryKey reports whether content is a private key in the encoding DER.
func isBinaryKey(content []byte) bool {
	_, notPKCS8 := x509.ParsePKCS8PrivateKey(content)
	_, notPKCS1 := x509.ParsePKCS1PrivateKey(content)
	_, notEC := x509.ParseECPrivateKey(content)
	return notPKCS8 == nil || notPKCS1 == nil || notEC == nil
}

// loginPattern returns the expression that matches a password or token in a file of the given name, or nil if the name
// suggests none.
func loginPattern(parent, name string) *lazyregexp.Regexp {
	switch name {
	case ".npmrc", ".yarnrc.yml", ".pypirc", "pip.conf", "pip.ini", "uv.toml", "auth.toml", ".pg_service.conf":
		return registryLogin
	case "token.json":
		return oauthToken
	}

	stem := "_" + strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(name, "."), ".txt"), "-", "_")
	switch {
	case strings.HasSuffix(stem, "_token"):
		return singleToken
	case strings.HasSuffix(stem, "_password"), strings.HasSuffix(stem, "_secret"):
		return singleWord
	case strings.HasSuffix(name, "credentials.csv"), strings.HasSuffix(name, "accesskeys.csv"):
		return awsKeys
	case parent == ".git" && name == "config":
		return gitLogin
	case isCondaList(name):
		return channelLogin
	}
	return nil
}

var (
	registryLogin = lazyregexp.New(`(?i)(_auth|authToken|password)\s*[=:]|://[^/\s]+@`)
	gitLogin      = lazyregexp.New(`(?i)https?://[^/\s@]+@|extraheader|pass(word)?\s*=|token\s*=`)
	oauthToken    = lazyregexp.New(`"(access|refresh)_token"\s*:\s*"`)
	awsKeys       = lazyregexp.New(`Secret access key`)
	singleWord    = lazyregexp.New(`\A\s*\S+\s*\z`)
	// singleToken matches a file with one long word. A vocabulary has many, and a model's special token has brackets.
	singleToken = lazyregexp.New(`\A\s*[\w.:=+/~-]{16,}\s*\z`)
	// channelLogin matches a password or token in the URL of a channel, but not the name of a variable.
	channelLogin = lazyregexp.New(`://[^/\s:]+:[^/\s$][^/\s]*@|://[^/\s]+/t/[^/\s$]+/`)
)

// isCondaList reports whether a file has the name of a list of conda's packages or channels.
func isCondaList(name string) bool {
	switch path.Ext(name) {
	case ".yml", ".yaml":
		return strings.Contains(name, "environment") || strings.Contains(name, "conda-lock")
	case ".lock":
		return name == "pixi.lock" || strings.HasPrefix(name, "conda-")
	case ".txt":
		return strings.HasPrefix(name, "spec-file") || strings.HasPrefix(name, "explicit")
	}
	return name == ".condarc" || name == ".mambarc"
}
