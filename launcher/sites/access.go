package sites

import (
	"log/slog"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// maxLogins is how many logins a command makes at once. By default sshd begins to refuse
// connections when ten have not authenticated yet.
const maxLogins = 10

// Access is what a command needs to log in to sites.
type Access struct {
	Backends   []gat.Backend // the middleware that can be reached
	Dial       gat.DialFunc  // opens connections to sites; nil means plainly
	Home       string        // holds the user's .ssh; empty means the home directory
	Log        *slog.Logger  // for developers; nil is silent
	Ask        gat.Asker     // puts a question to the user; nil when nobody is there
	Say        func(string)  // tells the user that something slow begins; may be nil
	AskTimeout time.Duration // for each answer; 0 means 5 min
}

// Config returns a configuration that still lacks a site's name and URLs. All sites made
// from copies of it share [maxLogins], and ask the user one question at a time.
func (a Access) Config() gat.SiteConfig {
	return gat.SiteConfig{
		Backends: a.Backends, Dial: a.Dial, Home: a.Home, Logger: a.Log, Ask: a.Ask, AskTimeout: a.AskTimeout,
		Logins: gat.NewSemaphore(maxLogins), Questions: make(chan struct{}, 1),
	}
}
