package sshconfig

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Host holds the settings with which ssh would connect to one host. Paths are absolute.
type Host struct {
	Alias  string // the name that was resolved
	Source string // origin of the values, for messages: "ssh -G node1", "no configuration"

	HostName string // the name or address to connect to, in lower case
	User     string
	Port     string

	IdentityFiles     []string // private keys, in order
	DefaultIdentities bool     // IdentityFiles are ssh's defaults
	IdentitiesOnly    bool     // use only those of the agent's keys that are in IdentityFiles
	CertificateFiles  []string
	IdentityAgent     string // path of a socket, "none", or "" for $SSH_AUTH_SOCK

	ProxyJump    []string // "[user@]host[:port]" each, the first hop first; nil means none
	ProxyCommand string   // expanded command line for the user's shell; "" means none

	HostKeyAlias          string // the name under which host keys are stored; "" means HostName and Port
	UserKnownHostsFiles   []string
	GlobalKnownHostsFiles []string
	RevokedHostKeys       []string // files with keys, or with key revocation lists
	StrictHostKeyChecking Strictness
	HashKnownHosts        bool

	ConnectTimeout time.Duration // 0 means none
	AddressFamily  string        // "any", "inet" or "inet6"

	values values
	tokens tokens
}

// Strictness is the policy for an unknown host key, as set by StrictHostKeyChecking.
type Strictness int

// The values of StrictHostKeyChecking.
const (
	Ask       Strictness = iota // ask the user
	Yes                         // refuse
	AcceptNew                   // accept and save the key
	No                          // accept even a changed key
)

func (s Strictness) String() string {
	return [...]string{"ask", "yes", "accept-new", "no"}[s]
}

// Value returns the first value of any keyword of ssh_config(5) as ssh prints it,
// unexpanded, or "". Keywords are in lower case.
func (h Host) Value(keyword string) string { return h.values.first(keyword) }

// Enables reports whether a keyword is set to yes.
func (h Host) Enables(keyword string) bool { return yes(h.Value(keyword)) }

// Disables reports whether a keyword is set to no.
func (h Host) Disables(keyword string) bool { return no(h.Value(keyword)) }

// Sets reports whether a keyword has a value other than "none".
func (h Host) Sets(keyword string) bool {
	value := h.Value(keyword)
	return value != "" && value != "none"
}

// An Error reports why a configuration could not be resolved.
type Error struct {
	Hint string // what the user can do; may be empty
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// values maps each lower-case keyword of a configuration to its values.
type values map[string][]string

// pathLists are the keywords that have several paths on one line. In [values], each path is a value.
var pathLists = [...]string{"userknownhostsfile", "globalknownhostsfile", "revokedhostkeys"}

// first returns the first value of a keyword, or "" if it is unset.
func (v values) first(keyword string) string {
	if all := v[keyword]; len(all) > 0 {
		return all[0]
	}
	return ""
}

// all returns the values of a keyword, except for "none".
func (v values) all(keyword string) []string {
	return slices.DeleteFunc(slices.Clone(v[keyword]), func(s string) bool { return strings.EqualFold(s, "none") })
}

// one returns the first value of a keyword, or "" if it is unset or "none".
func (v values) one(keyword string) string {
	if all := v.all(keyword); len(all) > 0 {
		return all[0]
	}
	return ""
}

// host builds the Host for q from v.
func (v values) host(q query) (Host, error) {
	h := Host{Alias: q.host, values: v, User: v.first("user"), Port: v.one("port"), AddressFamily: strings.ToLower(v.one("addressfamily"))}
	h.HostName = strings.ToLower(v.first("hostname"))
	if h.HostName == "" {
		h.HostName = strings.ToLower(q.host)
	}
	if h.User == "" {
		h.User = LocalUser()
	}
	if h.Port == "" {
		h.Port = "22"
	}

	if n, err := strconv.ParseUint(h.Port, 10, 16); err != nil || n == 0 {
		return h, fmt.Errorf("the port %q is not a number from 1 to 65535", h.Port)
	}
	if h.AddressFamily == "" {
		h.AddressFamily = "any"
	}

	h.HostKeyAlias = strings.ToLower(v.first("hostkeyalias"))
	h.IdentitiesOnly = yes(v.one("identitiesonly"))
	h.HashKnownHosts = yes(v.one("hashknownhosts"))

	switch s := strings.ToLower(v.one("stricthostkeychecking")); s {
	case "", "ask":
		h.StrictHostKeyChecking = Ask
	case "yes", "true":
		h.StrictHostKeyChecking = Yes
	case "accept-new":
		h.StrictHostKeyChecking = AcceptNew
	case "no", "off", "false":
		h.StrictHostKeyChecking = No
	default:
		return h, fmt.Errorf("StrictHostKeyChecking is %q, but must be yes, no, ask or accept-new", s)
	}

	if s := v.one("connecttimeout"); s != "" {
		d, err := seconds(s)
		if err != nil {
			return h, fmt.Errorf("ConnectTimeout %q: %w", s, err)
		}
		h.ConnectTimeout = d
	}
	return h, v.expand(&h, q)
}

// expand sets the fields of h whose values may contain tokens.
func (v values) expand(h *Host, q query) error {
	hash := v.first("controlpath") // see runSSH
	isHex := strings.Trim(hash, "0123456789abcdef") == ""
	if !q.printed || !isHex {
		hash = ""
	}
	t := newTokens(h, q.home, v.one("proxyjump"), hash)
	h.tokens = t

	var err error
	each := func(keyword string, many []string, expand func(string) (string, error)) []string {
		var list []string
		for _, s := range many {
			expanded, e := expand(s)
			if e != nil && err == nil {
				err = fmt.Errorf("%s %q: %w", keyword, s, e)
			}
			list = append(list, expanded)
		}
		return list
	}

	identities := v.all("identityfile")
	if len(v["identityfile"]) == 0 {
		identities = defaultIdentities[:]
	}
	h.DefaultIdentities = areDefaults(identities)
	h.IdentityFiles = each("IdentityFile", identities, t.path)
	h.CertificateFiles = each("CertificateFile", v.all("certificatefile"), t.path)

	hostKeyFile := t.path
	if q.printed {
		hostKeyFile = t.tilde // any % that is left belongs to the name
	}
	h.UserKnownHostsFiles = each("UserKnownHostsFile", v.all("userknownhostsfile"), hostKeyFile)
	h.RevokedHostKeys = each("RevokedHostKeys", v.all("revokedhostkeys"), hostKeyFile)
	h.GlobalKnownHostsFiles = each("GlobalKnownHostsFile", v.all("globalknownhostsfile"), t.tilde)

	agent := v.first("identityagent")
	variable, isVariable := strings.CutPrefix(agent, "$")
	switch {
	case agent == "" || agent == "SSH_AUTH_SOCK": // use the agent of the environment
	case agent == "none":
		h.IdentityAgent = agent
	case isVariable && !strings.HasPrefix(variable, "{"):
		h.IdentityAgent = cmp.Or(os.Getenv(variable), "none")
	default:
		h.IdentityAgent = each("IdentityAgent", []string{agent}, t.path)[0]
	}

	if command := v.one("proxycommand"); command != "" {
		h.ProxyCommand = each("ProxyCommand", []string{command}, t.proxy)[0]
	}
	if jump := v.one("proxyjump"); jump != "" {
		for _, hop := range each("ProxyJump", strings.Split(jump, ","), t.proxy) {
			h.ProxyJump = append(h.ProxyJump, strings.TrimPrefix(strings.TrimSpace(hop), "ssh://"))
		}
	}
	return err
}

// defaultIdentities lists the key files that ssh uses if none is configured. No version of ssh has all of them.
var defaultIdentities = [...]string{
	"~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ecdsa_sk", "~/.ssh/id_ed25519", "~/.ssh/id_ed25519_sk",
	"~/.ssh/id_ecdsa384_sk", "~/.ssh/id_mldsa44_ed25519", "~/.ssh/id_mldsa87_p384", "~/.ssh/id_xmss", "~/.ssh/id_dsa",
}

// IsDefaultIdentity reports whether a key file has one of the names that ssh tries by default.
func IsDefaultIdentity(path string) bool {
	return slices.Contains(defaultIdentities[:], "~/.ssh/"+filepath.Base(path))
}

// areDefaults reports whether identities are ssh's default key files. ssh -G prints those like configured ones. A later
// version may add names, so any list with the three keys that all versions have also counts.
func areDefaults(identities []string) bool {
	contains := func(list, names []string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(list, name) })
	}

	onlyKnown := len(identities) > 0 && contains(defaultIdentities[:], identities)
	return onlyKnown || contains(identities, []string{"~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ed25519"})
}

func yes(s string) bool { return strings.EqualFold(s, "yes") || strings.EqualFold(s, "true") }
func no(s string) bool  { return strings.EqualFold(s, "no") || strings.EqualFold(s, "false") }

// seconds parses a duration such as "10" or "1m30s". See TIME FORMATS in sshd_config(5).
func seconds(s string) (time.Duration, error) {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		return time.Duration(n) * time.Second, nil
	}

	var sum, n time.Duration
	digits := false
	for _, r := range strings.ToLower(s) {
		if r >= '0' && r <= '9' && n < 1<<24 {
			n = n*10 + time.Duration(r-'0')
			digits = true
			continue
		}
		unit, ok := map[rune]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour, 'w': 7 * 24 * time.Hour}[r]
		if !ok || !digits || n > 1<<16 {
			return 0, errors.New("not a duration such as 10 or 1m30s")
		}
		sum = sum + n*unit
		n = 0
		digits = false
	}
	if digits {
		return 0, errors.New("not a duration such as 10 or 1m30s")
	}
	return sum, nil
}

// splitPaths splits values that hold several paths. ssh prints the paths without their original quotes, so
// a word that does not look like the start of a path is joined to the previous path.
func splitPaths(lines []string) []string {
	var paths []string
	for _, line := range lines {
		for i, word := range strings.Split(line, " ") {
			if i > 0 && len(paths) > 0 && !startsPath(word) {
				paths[len(paths)-1] += " " + word
			} else if word != "" {
				paths = append(paths, word)
			}
		}
	}
	for i, p := range paths {
		paths[i] = strings.TrimRight(p, " ")
	}
	return paths
}

func startsPath(word string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(word, prefix) }
	return filepath.IsAbs(word) || slices.ContainsFunc([]string{"/", "~", "%", "${", "__PROGRAMDATA__"}, hasPrefix)
}
