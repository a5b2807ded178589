package ca_test

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestNodesRequireMutualTLS13(t *testing.T) {
	a := authority(t)
	hub := identity(t, a, wire.RoleHub, "das5")
	pilot := identity(t, a, wire.RolePilot, "das5")

	for name, tt := range map[string]struct {
		change func(*tls.Config)
		want   bool
	}{
		"unchanged": {func(*tls.Config) {}, true},
		"TLS 1.2": {func(c *tls.Config) {
			c.MinVersion = tls.VersionTLS12
			c.MaxVersion = tls.VersionTLS12
		}, false},
		"no certificate": {func(c *tls.Config) { c.Certificates = nil }, false},
	} {
		config := pilot.TLSConfig("test")
		tt.change(config)

		client, server := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() {
			_ = tls.Client(client, config).HandshakeContext(t.Context())
			client.Close()
		})
		err := tls.Server(server, hub.TLSConfig("test")).HandshakeContext(t.Context())
		server.Close()
		wg.Wait()

		if (err == nil) != tt.want {
			t.Errorf("%s: the server's handshake returned %v, want success = %t", name, err, tt.want)
		}
	}
}
