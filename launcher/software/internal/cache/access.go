package cache

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jdx/go-netrc"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// An Access holds the user's settings for downloads from one kind of registry. The zero value has none.
type Access struct {
	Logins    Logins
	Forbidden Prohibition // if set, only local files can be fetched
	// Transport wraps the transport of the downloads. It may be nil.
	Transport func(*http.Transport) http.RoundTripper
	// Missing is called with each file whose download has failed. It may be nil.
	Missing func(File)
}

// Logins holds the user's passwords and tokens for registries, read from the settings of uv, pip and npm.
// They are used only for downloads to this machine. Each is sent only to the host that it belongs to, and
// none is written to disk.
type Logins struct {
	list []login
	// Ask returns the Authorization header that a tool has stored for a URL, or "". It may be nil.
	Ask func(ctx context.Context, u *url.URL) string
}

type login struct {
	host, path string
	secure     bool   // use only with https
	header     string // value of the Authorization header
}

// header returns the Authorization header for a download from u, or "" if there is no login. Among the
// logins for u's host it chooses the one whose path has the longest common prefix with u's path, because
// files are seldom below the path of their index. If there is none, it tries .netrc and then l.Ask.
func (l *Logins) header(ctx context.Context, u *url.URL) string {
	best := ""
	longest := -1
	for _, one := range l.list {
		n := 0
		for n < min(len(one.path), len(u.Path)) && one.path[n] == u.Path[n] {
			n++
		}
		isSafe := u.Scheme == "https" || !one.secure
		if strings.EqualFold(one.host, u.Host) && isSafe && n > longest {
			best = one.header
			longest = n
		}
	}
	if best != "" {
		return best
	}

	home, _ := os.UserHomeDir()
	if file, err := netrc.Parse(cmp.Or(os.Getenv("NETRC"), filepath.Join(home, ".netrc"))); err == nil {
		if m := file.Machine(u.Hostname()); m != nil {
			return Basic(m.Get("login"), m.Get("password"))
		}
	}

	if l.Ask == nil {
		return ""
	}
	return l.Ask(ctx, u)
}

// Basic returns the Authorization header for a user and password.
func Basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// Add adds the Authorization header for a registry.
func (l *Logins) Add(address, header string) {
	if u, err := url.Parse(address); err == nil {
		l.list = append(l.list, login{u.Host, u.Path, u.Scheme == "https", header})
	}
}

// A Prohibition names the user's setting that forbids a kind of download. The empty value allows it.
type Prohibition string

// Check returns an error if the download of the named item is forbidden.
func (p Prohibition) Check(item string) error {
	if p == "" {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%s forbids downloading %s", p, item), "to allow the download, remove that setting for one run")
}

// TrueValues are the spellings of true in the settings of package managers.
var TrueValues = []string{"1", "true", "yes", "on", "y", "t"}

// VariableProhibition returns the first of the variables that is true.
func VariableProhibition(names ...string) Prohibition {
	for _, name := range names {
		if value := os.Getenv(name); slices.Contains(TrueValues, strings.ToLower(value)) {
			return Prohibition(name + "=" + value)
		}
	}
	return ""
}
