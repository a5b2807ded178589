package sites

import (
	"log/slog"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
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

	// OpenPort opens the port at which pilots connect to this machine. Nil means [net.Listen].
	OpenPort func(network, address string) (net.Listener, error)
}

// Config returns a site configuration without the site's name and URLs. All sites created from copies of
// it share the limit [maxLogins], and prompt the user one at a time.
func (a Access) Config() gat.SiteConfig {
	return gat.SiteConfig{
		Backends: a.Backends, Dial: a.Dial, Home: a.Home, Logger: a.Log, Ask: a.Ask, AskTimeout: a.AskTimeout,
		Logins: gat.NewSemaphore(maxLogins), Questions: make(chan struct{}, 1),
	}
}
