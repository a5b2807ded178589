package session

import (
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/pilot/hub"
)

// openPublicPort opens the port of Config.Listen, and records it. It returns nil if the launcher is not a
// public hub.
func (s *Session) openPublicPort() (net.Listener, error) {
	address := s.cfg.Listen
	if address == "" {
		return nil, nil
	}
	l, err := provision.Listen(s.cfg.Access, address)
	if err != nil {
		return nil, err
	}
	s.cfg.Record.Operations.Listen("", "", address)
	s.cfg.Events.Emit(record.Noted{Text: provision.DescribeListen(address)})
	return l, nil
}

// servePublic accepts pilots until the session ends, with the limits of any public hub.
func (s *Session) servePublic(l net.Listener) {
	if err := s.Endpoint.Serve(s.life, l, transport.Public); err != nil {
		s.cfg.Events.Emit(record.ErrorWarning("", fmt.Errorf("pilots can no longer connect to %s: %w", s.cfg.Listen, err)))
	}
}

// programServer returns the handler for downloads of the pilot binary. It returns nil if the launcher is
// not a public hub.
func (s *Session) programServer() func(net.Conn) error {
	if s.cfg.Listen == "" {
		return nil
	}
	send := func(conn net.Conn, file io.Reader) error { return s.Endpoint.SendFile(conn, file) }
	return hub.NewProgramServer(s.binaryName, s.openProgram, send).Serve
}

// openProgram is a [hub.OpenProgram]. It checks the platform, because a missing binary may be built.
func (s *Session) openProgram(platform string) (io.ReadCloser, int64, error) {
	if !slices.Contains(host.Platforms(), platform) {
		return nil, 0, fmt.Errorf("there is no pilot for the platform %.40q", platform)
	}
	binary, err := s.binaries.Find(s.life, platform)
	if err != nil {
		return nil, 0, err
	}
	content, err := binary.Open()
	return content, binary.Size, err
}
