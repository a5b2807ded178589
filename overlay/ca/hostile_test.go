package ca_test

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Both ends of a join refuse a message of another kind.
func TestHostileJoin(t *testing.T) {
	t.Parallel()
	authority, err := ca.NewAuthority("abcdefgh", 0)
	if err != nil {
		t.Fatal(err)
	}
	id, err := authority.Identity(wire.RoleLauncher, "home")
	if err != nil {
		t.Fatal(err)
	}
	// send sends a message over TLS, and returns the error of the other end.
	send := func(m wire.Message, wrap func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config, other func(net.Conn) error) error {
		ours, theirs := net.Pipe()
		c := wrap(ours, config)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { io.Copy(io.Discard, c) })
		wg.Go(func() { wire.WriteFrame(c, m) })
		return other(theirs)
	}
	client := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{ca.JoinProtocol}}
	hostile.Refuses(t, func(m wire.Message) error {
		return send(m, tls.Client, client, func(c net.Conn) error {
			_, err := authority.Signer(id).ServeJoin(t.Context(), c)
			return err
		})
	}, wire.KindJoin)
	server := &tls.Config{Certificates: id.SignerCertificates(), NextProtos: []string{ca.JoinProtocol}}
	hostile.Refuses(t, func(m wire.Message) error {
		return send(m, tls.Server, server, func(c net.Conn) error {
			_, _, err := ca.Join(t.Context(), c, ca.JoinRequest{Pin: authority.Pin(), Token: "token", Secret: make([]byte, 32)})
			return err
		})
	}, wire.KindAdmitted)
}
