package sshconfig

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// LocalUser returns the name of the user who runs this process, which is ssh's default user.
func LocalUser() string {
	name := os.Getenv("USER")
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if i := strings.LastIndexByte(name, '\\'); i >= 0 { // Windows: DOMAIN\name
		name = name[i+1:]
	}
	return name
}

// accountHome returns the home directory that ssh uses, which comes from the user database and not from
// $HOME.
func accountHome() string {
	if u, err := user.Current(); err == nil && u.HomeDir != "" {
		return filepath.Clean(u.HomeDir)
	}
	home, _ := os.UserHomeDir()
	return filepath.Clean(home)
}

// tokens expands what ssh_config(5) calls TOKENS.
type tokens struct {
	home string
	of   map[byte]string
}

// newTokens returns the tokens for h. The argument hash is the value of %C, or empty if ssh has not computed it.
func newTokens(h *Host, home, jump, hash string) tokens {
	alias := cmp.Or(h.HostKeyAlias, h.Alias)
	local, _ := os.Hostname()
	short, _, _ := strings.Cut(local, ".")
	sum := sha1.Sum([]byte(local + h.HostName + h.Port + h.User + jump))
	return tokens{home, map[byte]string{
		'%': "%", 'h': h.HostName, 'n': h.Alias, 'k': alias, 'p': h.Port, 'r': h.User, 'u': LocalUser(),
		'd': home, 'i': fmt.Sprint(os.Getuid()), 'l': local, 'L': short, 'j': jump, 'C': cmp.Or(hash, hex.EncodeToString(sum[:])),
	}}
}

// percent expands the %-tokens in s, such as %h. It returns an error for a token whose letter is not
// listed in the parameter only.
func (t tokens) percent(s, only string) (string, error) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b.WriteByte(s[i])
			continue
		}
		i++
		if i == len(s) {
			return "", errors.New("the value ends with a single %")
		}
		v, ok := t.of[s[i]]
		if !ok || !strings.Contains(only, s[i:i+1]) {
			return "", fmt.Errorf("unknown token %%%c", s[i])
		}
		b.WriteString(v)
	}
	return b.String(), nil
}

// proxy expands a ProxyCommand or a ProxyJump.
func (t tokens) proxy(s string) (string, error) { return t.percent(s, "%hknpr") }

// commonTokens are the letters of the tokens that paths and a KnownHostsCommand may have.
const commonTokens = "%hknpruidlLjC"

// path expands a path: environment variables, then tokens, then ~.
func (t tokens) path(s string) (string, error) {
	s, err := t.expand(s, commonTokens)
	if err != nil {
		return "", err
	}
	return t.tilde(s)
}

// expand is like [tokens.percent], but also expands environment variables such as ${VAR}.
func (t tokens) expand(s, only string) (string, error) {
	var b strings.Builder
	for {
		before, rest, ok := strings.Cut(s, "${")
		b.WriteString(before)
		if !ok {
			break
		}
		name, after, ok := strings.Cut(rest, "}")
		if !ok {
			return "", errors.New("${ has no closing brace")
		}
		v, ok := os.LookupEnv(name)
		if !ok {
			return "", fmt.Errorf("the environment variable %s is not set", name)
		}
		// Values from the environment are not expanded again.
		b.WriteString(strings.ReplaceAll(v, "%", "%%"))
		s = after
	}
	return t.percent(b.String(), only)
}

// tilde returns the absolute path for s, in which only a leading ~ is special.
func (t tokens) tilde(s string) (string, error) {
	s = nativePath(s)
	switch {
	case s == os.DevNull:
		return s, nil
	case s == "~":
		return t.home, nil
	case strings.HasPrefix(s, "~/") || strings.HasPrefix(s, `~\`):
		return filepath.Join(t.home, s[2:]), nil
	case strings.HasPrefix(s, "~"):
		name, rest, _ := strings.Cut(s[1:], "/")
		u, err := user.Lookup(name)
		if err != nil {
			return "", fmt.Errorf("find the home directory ~%s: %w", name, err)
		}
		return filepath.Join(u.HomeDir, rest), nil
	}
	return filepath.Abs(s) // relative to the working directory, as in ssh
}
