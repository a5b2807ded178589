package pilot

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of what a hub does for a launcher.
const (
	maxListeners = 8                // addresses a hub listens on
	dialPatience = 15 * time.Second // to reach a host of the site
	halfOpen     = time.Minute      // of a connection of which one end has said all
)

// serveLog returns the end of this agent's log.
func (r *daemon) serveLog(context.Context, transport.Peer, *struct{}) *[]byte {
	return new(r.file.tail(wire.MaxLog))
}

// serveDial connects a launcher to a host that this one can reach.
func (r *daemon) serveDial(ctx context.Context, s *transport.Stream, d *wire.Dial) {
	dialer := net.Dialer{Timeout: dialPatience}
	conn, err := dialer.DialContext(ctx, "tcp", d.Address)
	if err != nil {
		transport.Reply(s, &wire.Accepted{Error: wire.Text(err.Error())})
		return
	}
	defer conn.Close()
	if !transport.Reply(s, &wire.Accepted{}) {
		return
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	// Each direction ends by itself, the second one soon after the first.
	var back sync.WaitGroup
	back.Go(func() {
		if _, err := io.Copy(conn, s); err != nil {
			conn.Close()
			return
		}
		conn.(*net.TCPConn).CloseWrite()
		conn.SetReadDeadline(time.Now().Add(halfOpen))
	})
	if _, err := io.Copy(s, conn); err != nil {
		s.Reset()
	} else {
		s.CloseWrite()
		s.SetReadDeadline(time.Now().Add(halfOpen))
	}
	back.Wait()
}

// serveListen listens for the site's pilots on an address of this host.
func (r *daemon) serveListen(ctx context.Context, _ transport.Peer, l *wire.Listen) *wire.Listening {
	answer := new(wire.Listening)
	host := l.Host
	var err error
	if l.Public != 0 {
		if answer.Address, err = r.listenPublicly(l.Public); err != nil {
			answer.Error = wire.Text(err.Error())
		}
		return answer
	}
	if l.Toward != "" {
		var at netip.Addr
		if at, err = toward(ctx, l.Toward); err == nil {
			host = at.String()
		}
	}
	if err == nil {
		answer.Address, err = r.listen(host)
	}
	if err != nil {
		answer.Error = wire.Text(err.Error())
	} else {
		r.publish(ctx)
	}
	return answer
}

// listen makes the hub listen on a host address, if it does not yet, and returns the address
// with its port. A port in host is the one to listen on.
func (r *daemon) listen(host string) (string, error) {
	want, err := netip.ParseAddrPort(host)
	if err != nil {
		ip, err := netip.ParseAddr(host)
		if err != nil {
			return "", err
		}
		want = netip.AddrPortFrom(ip, 0)
	}
	if a := want.Addr().Unmap(); a.IsUnspecified() || a.IsMulticast() {
		return "", fmt.Errorf("listen on %s: not the address of one interface", a)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.listeners {
		a := l.Addr().(*net.TCPAddr).AddrPort()
		if a.Addr().Unmap() == want.Addr().Unmap() && (want.Port() == 0 || want.Port() == a.Port()) {
			return a.String(), nil
		}
	}
	if len(r.listeners) >= maxListeners {
		return "", fmt.Errorf("this hub listens on %d addresses already", maxListeners)
	}
	l, err := net.Listen("tcp", want.String())
	if err != nil {
		return "", err
	}
	r.listeners = append(r.listeners, l)
	r.serve(l, transport.TCP)
	r.log.Info("listening for pilots", "address", l.Addr())
	return l.Addr().String(), nil
}

// listenPublicly makes this a public hub: it listens on a port of all addresses of the
// host, for members that the launcher has admitted. It returns where.
func (r *daemon) listenPublicly(port uint16) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.public != nil {
		if at := r.public.Addr().(*net.TCPAddr); at.Port != int(port) {
			return "", fmt.Errorf("this hub is public on port %d already", at.Port)
		}
		return r.public.Addr().String(), nil
	}
	l, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		return "", err
	}
	r.public = l
	r.serve(l, transport.Public)
	r.log.Info("listening for pilots of all sites", "address", l.Addr())
	return l.Addr().String(), nil
}

// replaceTokens replaces the tokens by which a hub admits pilots. Now is the CA's time.
func (r *daemon) replaceTokens(signer *ca.Signer, list []wire.Token, now time.Time) {
	for _, name := range r.admits {
		if !slices.ContainsFunc(list, func(t wire.Token) bool { return t.Name == name }) {
			signer.Revoke(name)
		}
	}
	var names []string
	for _, t := range list {
		names = append(names, t.Name)
		if slices.Contains(r.admits, t.Name) {
			continue
		}
		err := signer.AddToken(ca.Token{
			Name:    t.Name,
			Secret:  t.Secret,
			Role:    t.Role,
			Site:    r.boot.Site,
			Joins:   int(t.Joins),
			Expires: now.Add(t.TTL),
		})
		if err != nil {
			r.log.Warn("join token refused", "token", t.Name, "error", err)
		}
	}
	r.admits = names
}
