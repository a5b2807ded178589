package secret

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// maxAssigning is the size in bytes of the largest file that [AssignsCredential] examines.
const maxAssigning = 64 << 10

var (
	// assignment matches a credential's name, and captures its last word, the quote before its value, and the value.
	assignment = lazyregexp.New(`(key|secret|token|passw(?:or)?d|passphrase|_pass|_pwd)["']?\]?(?:: ?str)?[ \t]*(?:=|:|<-)[ \t]*(["']?)([^\s"',;]+)`)
	// credentialKey matches the start of a name that ends with "key" and is that of a credential.
	credentialKey = lazyregexp.New(`(api|access|secret|private|auth|license|account|app|client|signing|encryption|subscription|openai|wandb)[_.-]?$`)
	// urlLogin matches a password in a URL.
	urlLogin = lazyregexp.New(`://[^/\s:@]+:[^/\s@${][^/\s@]*@`)
	// knownToken matches the credentials that their form reveals, whatever name they have.
	knownToken = lazyregexp.New(`\b(?:(?:sk-|glpat-|xox[abp]-|github_pat_)[\w-]{20}|(?:hf|gh[opsu])_[a-z0-9]{30}|bearer [\w.-]{16})` +
		`|hooks\.slack\.com/services/\w|<password>[^<$]`)
)

var (
	// tokenStarts has a part of each match of knownToken.
	tokenStarts = strings.Fields("sk- glpat- xox github_pat_ hf_ gho_ ghp_ ghs_ ghu_ bearer hooks.slack <password>")
	// loginFiles are the names under which Google's client libraries and curl's users store a session.
	loginFiles = []string{"token.pickle", "cookies.txt"}
)

// AssignsCredential reports whether a small local text file gives a value to a name such as api_key or PASSWORD, or has a
// token in the form of a well-known service.
//
// That is weaker evidence than [IsLocal] needs, because tests and examples do it too. It suffices for a file that git
// ignores and that the user has not named.
func AssignsCredential(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxAssigning {
		return false
	}
	if slices.Contains(loginFiles, filepath.Base(file)) {
		return true
	}
	content, _ := os.ReadFile(file) // a file that cannot be read cannot be sent either
	if bytes.IndexByte(content, 0) >= 0 {
		return false
	}

	isCode := slices.Contains([]string{".py", ".r", ".jl", ".js", ".mjs", ".ts", ".rb"}, strings.ToLower(filepath.Ext(file)))
	for line := range strings.Lines(strings.ToLower(string(content))) {
		if assignsCredential(line, isCode) {
			return true
		}
	}
	return false
}

// assignsCredential examines a line in lower case. In code, a value without quotes is an expression.
func assignsCredential(line string, isCode bool) bool {
	if strings.Contains(line, "://") && urlLogin.MatchString(line) {
		return true
	}
	hasWord := func(word string) bool { return strings.Contains(line, word) }
	if slices.ContainsFunc(tokenStarts, hasWord) && knownToken.MatchString(line) {
		return true
	}
	if !slices.ContainsFunc([]string{"key", "secret", "token", "pass", "_pwd"}, hasWord) { // most lines need no slower search
		return false
	}

	for _, m := range assignment.FindAllStringSubmatchIndex(line, -1) {
		start := line[max(0, m[0]-20):m[0]]
		word := line[m[2]:m[3]]
		isQuoted := m[5] > m[4]
		value := line[m[6]:m[7]]

		isOtherKey := word == "key" && !credentialKey.MatchString(start)
		if !isOtherKey && (isQuoted || !isCode) && isCredentialValue(start, word, value, isQuoted) {
			return true
		}
	}
	return false
}

// isCredentialValue reports whether the value of a name, which is start and word, is neither a reference nor a setting.
func isCredentialValue(start, word, value string, isQuoted bool) bool {
	isReference := strings.ContainsAny(value[:1], "$<[{(%")
	isSetting := slices.Contains([]string{"null", "none", "true", "false", "~"}, value)
	isNumber := strings.Trim(value, "0123456789.-") == ""
	isQuotedWord := strings.HasSuffix(start, `"`)
	isSpecialToken := strings.HasSuffix(start, "os_") || strings.HasSuffix(start, "pad_") // such as eos_token
	isOfText := word == "token" && (isQuotedWord || isSpecialToken)
	switch {
	case isReference, isSetting:
		return false
	case isNumber: // as in a vocabulary
		return strings.HasPrefix(word, "passw") && (isQuoted || !isQuotedWord)
	case isOfText: // a word of a corpus, or a special one of a model
		return len(value) >= 12
	}
	return true
}
