package unicore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Backend serves unicore:// URLs. It caches the passwords and passphrases that the user types, so that a
// login can be renewed without a prompt.
type Backend struct {
	answers sync.Map // the user's answers that led to a login, by question
}

// New returns a Backend.
func New() *Backend { return new(Backend) }

// Schemes implements [gat.Backend].
func (*Backend) Schemes() []string { return []string{"unicore"} }

// Kind implements [gat.Kinded].
func (*Backend) Kind() gat.Kind { return gat.Kind{Queue: "unicore", ShellByJob: true} }

// Support implements [gat.Supporter].
func (*Backend) Support() gat.Support {
	return gat.Support{
		Title: "UNICORE",
		Fields: []gat.Field{
			gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime, gat.FieldQueue,
			gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative,
		},
		Ignored:       []gat.Field{gat.FieldDisk, gat.FieldMinWalltime, gat.FieldWarning},
		NativeExample: "NAME=VALUE",
	}
}

// Check implements [gat.Backend].
func (*Backend) Check(u *url.URL) error {
	_, err := parseURL(u)
	return err
}

// The options of a URL. Each names a file.
const (
	optionPassword = "password_file"
	optionToken    = "token_file"
	optionSSHKey   = "ssh_key"
	optionCert     = "cert"
	optionKey      = "key"
	optionCA       = "ca"
)

// An endpoint is a parsed URL.
type endpoint struct {
	address string // HOST:PORT
	base    string // URL of the REST API, without a final slash
	user    string
	files   map[string]string // by option
}

var plainName = lazyregexp.New(`^\w[\w.-]{0,127}$`)

func parseURL(u *url.URL) (endpoint, error) {
	port := cmp.Or(u.Port(), "443")
	site := strings.Trim(strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/rest/core"), "/")
	number, err := strconv.ParseUint(port, 10, 16)

	validAddress := err == nil && number != 0 && u.Hostname() != ""
	validSite := site == "" || plainName.MatchString(site)
	if !validAddress || !validSite || u.Fragment != "" {
		return endpoint{}, hint.Errorf(errors.New("invalid UNICORE URL"), "write unicore://[USER@]HOST[:PORT]/SITE, such as unicore://me@unicore.example.org/CLUSTER")
	}
	if _, ok := u.User.Password(); ok {
		return endpoint{}, hint.Errorf(errors.New("a URL must not contain a password"), "remove it to be prompted, or add ?%s=FILE to the URL", optionPassword)
	}

	e := endpoint{address: net.JoinHostPort(u.Hostname(), port), user: u.User.Username(), files: make(map[string]string)}
	e.base = "https://" + e.address + strings.TrimSuffix("/"+site, "/") + "/rest/core"

	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return e, fmt.Errorf("invalid options in the UNICORE URL: %w", err)
	}

	known := []string{optionPassword, optionToken, optionSSHKey, optionCert, optionKey, optionCA}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		file := query.Get(name)
		if !slices.Contains(known, name) {
			return e, hint.Errorf(fmt.Errorf("unknown option %q in the UNICORE URL", name), "use one of %s", strings.Join(known, ", "))
		}
		// A relative path would not work for a later command in another directory, such as gc.
		if !filepath.IsAbs(file) && !strings.HasPrefix(file, "~/") {
			return e, hint.Errorf(fmt.Errorf("the option %s must name a file", name), "write an absolute path, or one that begins with ~/")
		}
		e.files[name] = file
	}
	return e, e.checkCredential()
}

// checkCredential returns an error if the URL's options for logging in are contradictory or incomplete. A URL
// without any credential is valid, because only a login needs one.
func (e endpoint) checkCredential() error {
	chosen := slices.DeleteFunc([]string{optionPassword, optionToken, optionSSHKey, optionCert}, func(name string) bool { return e.files[name] == "" })
	switch {
	case len(chosen) > 1:
		return hint.Errorf(fmt.Errorf("the URL has several credentials: %s", strings.Join(chosen, ", ")), "remove all but one")
	case e.files[optionKey] != "" && e.files[optionCert] == "":
		return hint.Errorf(errors.New("the option key needs a certificate"), "add cert=FILE, or write ssh_key=FILE for an SSH key")
	case e.user == "" && (e.files[optionPassword] != "" || e.files[optionSSHKey] != ""):
		return hint.Errorf(fmt.Errorf("the option %s needs a user name", chosen[0]), "write USER@ before the host")
	}
	return nil
}

// expandHome replaces ~/ in the paths of the endpoint's files. An empty home means the user's home directory.
func (e endpoint) expandHome(home string) (err error) {
	for name, file := range e.files {
		below, ok := strings.CutPrefix(file, "~/")
		if !ok {
			continue
		}
		if home == "" {
			if home, err = os.UserHomeDir(); err != nil {
				return err
			}
		}
		e.files[name] = filepath.Join(home, below)
	}
	return nil
}

// Open checks that the server accepts the user's credential. It starts no process at the site.
func (b *Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	e, err := parseURL(t.URL)
	if err == nil {
		err = e.expandHome(t.Home)
	}
	if err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Err: err}
	}

	answers := make(map[string]string)
	ask := func(question string) (string, error) {
		if answer, ok := b.answers.Load(question); ok {
			return answer.(string), nil
		}
		if t.Ask == nil {
			return "", errNoPrompt
		}
		answer, err := t.Ask(ctx, t.Site, question, true)
		answers[question] = answer
		return answer, err
	}

	c, err := loadCredential(e, ask)
	if _, classified := errors.AsType[*gat.Error](err); classified {
		return nil, err
	} else if err != nil {
		return nil, &gat.Error{Class: gat.Denied, Err: err}
	}

	l := &login{endpoint: e, credential: c, ended: make(map[gat.JobID]gat.JobStatus)}
	l.client = rest.New(rest.Options{
		Dial:      t.Dial,
		TLS:       c.tls,
		TrustHint: "add ca=FILE to the URL's options, with the certificate of the site's authority",
	})
	l.line = newLine(l, t)
	l.Login = shell.New(l.line, shell.Config{URL: t.URL.Redacted(), Host: t.URL.Hostname(), Sessions: maxCommands, Signals: true})

	if err := l.identify(ctx); err != nil {
		l.Close()
		return nil, err
	}

	for question, answer := range answers {
		b.answers.Store(question, answer)
	}
	return l, nil
}

var (
	_ gat.Backend  = (*Backend)(nil)
	_ gat.Kinded   = (*Backend)(nil)
	_ gat.Renderer = (*Backend)(nil)
)
