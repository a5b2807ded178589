package sites

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// maxLogins is the maximum number of logins that a command makes at once. By default, sshd starts to
// refuse connections when ten are not yet authenticated.
const maxLogins = 10

// Access holds the settings that a command needs to log in to sites.
type Access struct {
	Backends   []gat.Backend // the available backends
	Dial       gat.DialFunc  // opens connections to sites; nil means direct connections
	Home       string        // directory that contains .ssh; empty means the user's home directory
	Log        *slog.Logger  // debug log; nil disables logging
	Ask        gat.Asker     // prompts the user; nil if no user is present
	Notify     func(string)  // shows the user that a slow step is starting; may be nil
	AskTimeout time.Duration // timeout for each answer to Ask; 0 means 5 minutes

	// System is the operating system of this machine. Nil means [system.Real].
	System system.System

	// OpenPort opens the port at which pilots connect to this machine. Nil means [net.Listen].
	OpenPort func(network, address string) (net.Listener, error)
}

// Config returns the configuration that [Site.LoginConfig] completes. All sites created from copies of
// it share the limit [maxLogins], and prompt the user one at a time.
func (a Access) Config() gat.SiteConfig {
	return gat.SiteConfig{
		Backends: a.Backends, Dial: a.Dial, Home: a.Home, Logger: a.Log, Ask: a.Ask, AskTimeout: a.AskTimeout,
		Logins: gat.NewSemaphore(maxLogins), Questions: make(chan struct{}, 1),
		BaseContext: func() context.Context { return timing.Background(system.OrReal(a.System).Timers()) },
	}
}

// LoginConfig adds the site's own settings to shared, a result of [Access.Config]. A run, "zorilla sites check" and
// "zorilla gc" all log in with this configuration.
//
// The ledger has only the name and the URLs for gc. A key that changes the login must therefore become an option of the
// URLs, as the key "profile" of a cloud does. The timeout is an exception: gc uses the default.
func (s *Site) LoginConfig(shared gat.SiteConfig) gat.SiteConfig {
	shared.Name = s.Name
	shared.URLs = s.URLs
	shared.Timeout = s.StartTimeout()
	return shared
}
