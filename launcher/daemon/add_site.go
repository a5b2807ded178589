package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// addSite adds a site to the session, and returns when the login there has ended. Meanwhile the client gets the
// site's events and the prompts. The site remains in the session if the client disconnects.
func (srv *server) addSite(ctx context.Context, request siteRequest, stream *control.Stream) (control.None, error) {
	site, err := srv.acceptSite(request)
	if err != nil {
		return control.None{}, badRequest(err)
	}

	stream.LimitWrites(timeout) // a suspended client must not block the session's events
	l := &login{site: site.Name, stream: stream, ended: make(chan record.SiteChanged, 1)}
	if !srv.logins.current.CompareAndSwap(nil, l) {
		return control.None{}, &control.Error{Code: control.CodeBusy, Message: "another command is adding a site"}
	}
	defer srv.logins.current.Store(nil)

	if err := srv.session.AddSite(site); err != nil {
		return control.None{}, badRequest(err)
	}
	if provision.TraitsOf(site).Deferred { // the login begins when a job needs the site
		return control.None{}, nil
	}

	select {
	case end := <-l.ended:
		if end.State == record.SiteFailed {
			err = gat.AtSite(site.Name, end.Failures.Err())
		}
	case <-srv.session.Stopping():
		err = provision.ErrStopped
	case <-ctx.Done():
		err = ctx.Err()
	}
	return control.None{}, err
}

// acceptSite returns the site of a request, or the reason why the session cannot take it.
func (srv *server) acceptSite(request siteRequest) (*sites.Site, error) {
	info := srv.session.Info()
	if !srv.accepts(request.Version) {
		return nil, fmt.Errorf("it runs zorilla %s, but this command is zorilla %s", srv.version, request.Version)
	}
	site, err := decode[*sites.Site](request.Site)
	if err != nil {
		return nil, err
	}

	// The jobs of such a session use this machine's software and files in place, and may lack them elsewhere.
	if provision.IsRemote(site) && !info.Remote {
		return nil, hint.Errorf(errors.New("it has only this machine, so its jobs are not prepared for others"),
			"run zorilla down %s, and then zorilla up with all sites", info.Name)
	}
	return site, nil
}

func badRequest(err error) error {
	return &control.Error{Code: control.CodeBadRequest, Message: err.Error(), Parts: hint.Of(err)}
}

// A login is the first login to an added site.
type login struct {
	site   string
	stream *control.Stream         // the command that has added the site
	ended  chan record.SiteChanged // receives the first state after the login
}

// A loginRelay passes a session's events and prompts to the command that is adding a site. It is safe for
// concurrent use.
type loginRelay struct {
	current atomic.Pointer[login] // nil unless a site is being added
}

// asker returns a function that prompts the user who is adding a site. At other times it calls usual, which may be nil.
func (r *loginRelay) asker(usual gat.Asker) gat.Asker {
	return func(ctx context.Context, site, question string, secret bool) (string, error) {
		if l := r.current.Load(); l != nil {
			return l.stream.Ask(ctx, site, question, secret)
		}
		if usual == nil {
			return "", control.ErrClientGone
		}
		return usual(ctx, site, question, secret)
	}
}

// event passes an event on if it concerns the site that is being added.
func (r *loginRelay) event(e record.Event) {
	l := r.current.Load()
	if l == nil || siteOf(e.Data) != l.site {
		return
	}
	l.stream.Event(e)

	if changed, ok := e.Data.(record.SiteChanged); ok && !changed.State.LoggingIn() {
		select {
		case l.ended <- changed:
		default:
		}
	}
}

// siteOf returns the site that an event of a login concerns, or "".
func siteOf(data record.EventData) string {
	switch d := data.(type) {
	case record.SiteChanged:
		return d.Site
	case record.Progressed:
		return d.Site
	case record.Warned:
		return d.Site
	case record.Noted:
		return d.Site
	}
	return ""
}
