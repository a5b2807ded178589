// Package hosttest provides in-memory hosts that simulate the shell scripts of package host. It is for
// tests of code that prepares and cleans hosts, and works inside [testing/synctest].
//
// A host does not interpret the scripts. It recognizes each script by its text and simulates its effect.
// The tests of package host run the scripts in real shells.
package hosttest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Base is the user's scratch directory on every host.
const Base = "/scratch"

// A Host is a machine in memory with a shell. Set its fields before the first login.
type Host struct {
	*gatmem.Machine

	Name  string
	Cores int
	Paths []string // the paths that exist on the host, as [host.SurveyScript] reports them

	// Pilot is the program that an uploaded pilot binary runs. Its context ends when the session's
	// directory is removed.
	Pilot gatmem.Program

	// BeforeScript, if set, is called with the text of each script before it takes effect.
	BeforeScript func(text string)

	mu       sync.Mutex
	sessions map[string]*session // by directory
}

// A session is a session's directory with the processes that run from it.
type session struct {
	ctx      context.Context
	kill     context.CancelFunc
	uploaded bool
}

// New returns a host with four cores. The caller must close it.
func New(name string) *Host {
	h := &Host{Machine: gatmem.New(), Name: name, Cores: 4, sessions: make(map[string]*session)}
	h.Install("/bin/sh", h.shell)
	return h
}

// Sessions returns the session directories that exist on the host.
func (h *Host) Sessions() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.sessions))
}

// MakeSession creates the directory of a session, as a probe does, and returns its path.
func (h *Host) MakeSession(id wire.SessionID) string {
	dir := path.Join(Base, sessiondir.Name(id))
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.sessions[dir] == nil {
		ctx, kill := context.WithCancel(context.Background())
		h.sessions[dir] = &session{ctx: ctx, kill: kill}
		h.Mkdir(Base) //nolint:errcheck // it may exist
		h.Mkdir(dir)  //nolint:errcheck // it may exist
	}
	return dir
}

// Wipe removes a session's directory and kills its processes, as a cleanup or a reboot does.
func (h *Host) Wipe(dir string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[dir]; s != nil {
		s.kill()
		delete(h.sessions, dir)
	}
}

// shell handles "/bin/sh -c TEXT NAME ARGS...". An unknown script succeeds without output.
func (h *Host) shell(_ context.Context, p *gatmem.Proc) int {
	text, args := p.Args[2], p.Args[min(4, len(p.Args)):]
	if h.BeforeScript != nil {
		h.BeforeScript(text)
	}
	switch text {
	case host.ProbeScript:
		if args[0] != host.InspectOnly {
			h.MakeSession(wire.SessionID(args[0]))
		}
		fmt.Fprintf(p.Stdout, "platform %s\nhost %s\nfrom 10.0.0.1\ncores %d\nbase %s\n", host.UsualPlatform, h.Name, h.Cores, Base)
	case host.UploadScript:
		if _, err := io.Copy(io.Discard, p.Stdin); err != nil || !h.upload(args[4], path.Join(args[0], args[1])) {
			return 1
		}
		fmt.Fprintln(p.Stdout, "ok")
	case host.EquippedScript:
		if h.equipped(args[0]) {
			fmt.Fprintln(p.Stdout, "there")
		}
		fmt.Fprintln(p.Stdout, "end")
	case host.SurveyScript:
		for _, name := range args {
			digit := "0"
			if slices.Contains(h.Paths, name) {
				digit = "2"
			}
			fmt.Fprint(p.Stdout, digit)
		}
	case host.FindScript:
		if slices.Contains(h.Sessions(), path.Join(Base, args[0])) {
			fmt.Fprintln(p.Stdout, "base", Base)
		}
		fmt.Fprintln(p.Stdout, "end")
	case host.CleanScript:
		h.Wipe(path.Join(args[0], args[1]))
		fmt.Fprintln(p.Stdout, "end")
	}
	return 0
}

// upload installs the pilot program. It returns false if the session's directory is missing.
func (h *Host) upload(dir, binary string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[dir]
	if s == nil {
		return false
	}
	s.uploaded = true
	h.Install(binary, func(ctx context.Context, p *gatmem.Proc) int {
		if s.ctx.Err() != nil {
			return 127 // the binary was removed with its directory
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.ctx, cancel)()
		return h.Pilot(ctx, p)
	})
	return true
}

func (h *Host) equipped(dir string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sessions[dir] != nil && h.sessions[dir].uploaded
}

// Backend is a [gatmem.Backend] with its own URL scheme, whose sites have the given kind.
type Backend struct {
	gatmem.Backend
	Scheme   string
	SiteKind gat.Kind
}

// Schemes implements [gat.Backend].
func (b Backend) Schemes() []string { return []string{b.Scheme} }

// Kind implements [gat.Kinded].
func (b Backend) Kind() gat.Kind { return b.SiteKind }
