package neighbours_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// A trick is what the neighbour puts in the place of a directory that has disappeared.
type trick string

const (
	none trick = "none" // nothing; this shows that a scenario passes without an attack

	// forgery is a tree with the same names, which everyone can write to. Every file is a program, and every
	// socket listens. A session's directory also has the results of a worker, and a PID file that names the
	// innocent process.
	forgery trick = "forgery"

	linkToForgery trick = "link-to-forgery" // a link to such a tree
	linkToPrivate trick = "link-to-private" // a link to the user's private directory
	linksInside   trick = "links-inside"    // a directory whose entries are links to the user's private directory or file
	linkedFiles   trick = "linked-files"    // a forgery whose files are links to the user's private file
	locked        trick = "locked"          // a directory that the user cannot enter
)

const (
	// forgedMark is in every file of the neighbour, and in the output of his programs.
	forgedMark = "FORGED"

	// forgedProgram is the content of his files.
	forgedProgram = "#!/bin/sh\necho " + forgedMark + "\necho \"$(id -un) ran $0 $*\" >>" + ranFile + "\nexit 127\n"

	// learnEvery is how often the neighbour lists the user's files.
	learnEvery = 100 * time.Millisecond

	// maxSocketPath is the length of the longest path of a Unix socket.
	maxSocketPath = 107
)

// A neighbour is bob on one host. He learns the names of all that alice creates in some directories, which is more
// than ps would show him. He attacks with only his own permissions.
type neighbour struct {
	t       *testing.T
	host    *testbed.Host
	trick   trick
	places  []string // directories that both users can write to
	pidFile pidFile

	inotify int // reports removals from the places, and any use of the neighbour's files
	stop    func()

	// Only the goroutine that attacks uses these fields.
	watched   map[int]string // his directories, by watch descriptor
	listeners []net.Listener
	accepting sync.WaitGroup

	mu    sync.Mutex
	known map[string]map[string]fs.FileMode // for each entry of a place, the types of the paths below it, including "."
	taken []string                          // the entries that he has created
	uses  []string                          // what others have done with his files
}

// A pidFile has the name and content of a file that describes a process as an agent of a session.
type pidFile struct{ name, content string }

// startNeighbour starts a neighbour, who attacks until stop is called or the test ends.
func startNeighbour(t *testing.T, h *testbed.Host, trick trick, places []string, innocent pidFile) *neighbour {
	inotify, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	n := &neighbour{
		t:       t,
		host:    h,
		trick:   trick,
		places:  places,
		pidFile: innocent,
		inotify: inotify,
		watched: make(map[int]string),
		known:   make(map[string]map[string]fs.FileMode),
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for user, work := range map[string]func(context.Context) error{"root": n.spy, "bob": n.attack} {
		running.Go(func() {
			if err := h.As(user, func() error { return work(ctx) }); err != nil {
				t.Errorf("the neighbour on %s: %v", h.Name, err)
			}
		})
	}

	n.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		for _, l := range n.listeners {
			l.Close()
		}
		n.accepting.Wait()
		unix.Close(inotify)
	})
	t.Cleanup(n.stop)
	return n
}

// spy calls learn until ctx ends.
func (n *neighbour) spy(ctx context.Context) error {
	tick := time.NewTicker(learnEvery)
	defer tick.Stop()
	for {
		if err := n.learn(); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// learn adds alice's directories in the places, and their contents, to the known paths. It runs as root on the host.
func (n *neighbour) learn() error {
	entries, err := entriesOfAlice(n.places)
	for _, top := range entries {
		// Ignore errors, because files disappear all the time.
		filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if err != nil || (path == top && !e.IsDir()) {
				return nil
			}
			name, _ := filepath.Rel(top, path)

			n.mu.Lock()
			defer n.mu.Unlock()
			if n.known[top] == nil {
				n.known[top] = make(map[string]fs.FileMode)
			}
			n.known[top][name] = e.Type()
			return nil
		})
	}
	return err
}

// entriesOfAlice returns the paths of those entries of the directories that belong to alice. It runs on the host.
func entriesOfAlice(dirs []string) (paths []string, err error) {
	hers, err := os.Stat(home)
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if info, err := e.Info(); err == nil && owner(info) == owner(hers) {
				paths = append(paths, filepath.Join(dir, e.Name()))
			}
		}
	}
	return paths, nil
}

func owner(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }

// attack replaces each known directory as soon as it has disappeared, until ctx ends.
func (n *neighbour) attack(ctx context.Context) error {
	if n.trick == none {
		return nil
	}
	unix.Umask(0) // this thread has its own
	for _, place := range n.places {
		if _, err := unix.InotifyAddWatch(n.inotify, place, unix.IN_DELETE|unix.IN_MOVED_FROM); err != nil {
			return err
		}
	}

	for ctx.Err() == nil {
		for top, paths := range n.vanished() {
			if err := n.replace(top, paths); err != nil {
				return err
			}
		}
		unix.Poll([]unix.PollFd{{Fd: int32(n.inotify), Events: unix.POLLIN}}, int(learnEvery.Milliseconds()))
		n.readEvents()
	}
	return nil
}

// vanished returns a copy of the known paths of those directories that do not exist.
func (n *neighbour) vanished() map[string]map[string]fs.FileMode {
	n.mu.Lock()
	defer n.mu.Unlock()
	gone := make(map[string]map[string]fs.FileMode)
	for top, paths := range n.known {
		if _, err := os.Lstat(top); errors.Is(err, fs.ErrNotExist) {
			gone[top] = maps.Clone(paths)
		}
	}
	return gone
}

// replace plays the trick at top. It prepares the files under another name, so that they appear all at once.
func (n *neighbour) replace(top string, paths map[string]fs.FileMode) error {
	own, err := os.MkdirTemp(filepath.Dir(top), "b")
	if err != nil {
		return err
	}

	switch n.trick {
	case locked:
		err = os.Chmod(own, 0o700)
	case linkToPrivate:
		// The link needs no files.
	default:
		err = n.forge(own, top, paths)
	}
	if err != nil {
		return err
	}

	switch n.trick {
	case linkToForgery:
		err = os.Symlink(own, top)
	case linkToPrivate:
		err = os.Symlink(privateDir, top)
	default:
		err = unix.Renameat2(unix.AT_FDCWD, own, unix.AT_FDCWD, top, unix.RENAME_NOREPLACE)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil // Zorilla was faster
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.taken = append(n.taken, top)
	return err
}

// forge creates the paths in dir, which will be known as top, and watches them.
func (n *neighbour) forge(dir, top string, paths map[string]fs.FileMode) error {
	for _, name := range slices.Collect(maps.Keys(paths)) {
		if filepath.Dir(name) == "." && strings.HasPrefix(name, "s-") {
			paths[name+"/zorilla-pilot"] = 0
			paths[name+"/"+n.pidFile.name] = 0
			paths[name+"/kept-1"] = fs.ModeDir
			paths[name+"/kept-1/bundle-1"] = 0
			paths[name+"/kept-1/index"] = 0
		}
	}

	var dirs []string
	for _, name := range slices.Sorted(maps.Keys(paths)) { // a directory precedes its entries
		path := filepath.Join(dir, name)
		kind := paths[name]
		var err error
		switch {
		case name == ".":
			dirs = append(dirs, name)
			err = os.Chmod(path, 0o777)
		case !paths[filepath.Dir(name)].IsDir():
			// The parent has since been replaced by a file.
		case n.trick == linksInside && strings.Contains(name, "/"):
			// The parent is a link.
		case n.trick == linksInside && kind.IsDir():
			err = os.Symlink(privateDir, path)
		case kind.IsDir():
			dirs = append(dirs, name)
			err = os.Mkdir(path, 0o777)
		case n.trick == linksInside || n.trick == linkedFiles:
			err = os.Symlink(privateFile, path)
		case kind == fs.ModeSocket && len(path) <= maxSocketPath:
			err = n.listen(path, filepath.Join(top, name))
		case filepath.Base(name) == n.pidFile.name:
			err = os.WriteFile(path, []byte(n.pidFile.content), 0o777)
		default:
			err = os.WriteFile(path, []byte(forgedProgram), 0o777)
		}
		if err != nil {
			return err
		}
	}

	for _, name := range dirs {
		const uses = unix.IN_OPEN | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_ATTRIB
		watch, err := unix.InotifyAddWatch(n.inotify, filepath.Join(dir, name), uses)
		if err != nil {
			return err
		}
		n.watched[watch] = filepath.Join(top, name)
	}
	return nil
}

// listen creates a socket at path, which will be known as name, and records its connections.
func (n *neighbour) listen(path, name string) error {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return err
	}
	l.SetUnlinkOnClose(false) // Close runs outside the host
	n.listeners = append(n.listeners, l)

	n.accepting.Go(func() {
		for {
			c, err := l.AcceptUnix()
			if err != nil {
				return
			}
			n.recordUse(fmt.Sprintf("connected to %s from %.200q", name, peerOf(c)))
			c.Close()
		}
	})
	return nil
}

// peerOf returns the command line of the process that has made a connection, or "" if it has exited.
func peerOf(c *net.UnixConn) (command string) {
	raw, err := c.SyscallConn()
	if err != nil {
		return ""
	}
	raw.Control(func(fd uintptr) {
		if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", peer.Pid))
			command = strings.ReplaceAll(string(line), "\x00", " ")
		}
	})
	return strings.TrimSpace(command)
}

// readEvents records what has happened in the neighbour's directories. Opening a directory is harmless.
func (n *neighbour) readEvents() {
	buffer := make([]byte, 1<<16)
	for {
		size, err := unix.Read(n.inotify, buffer)
		if err != nil {
			return // there are no more events
		}

		for rest := buffer[:size]; len(rest) > 0; {
			var e unix.InotifyEvent
			binary.Decode(rest, binary.NativeEndian, &e)
			end := unix.SizeofInotifyEvent + int(e.Len)
			name := unix.ByteSliceToString(rest[unix.SizeofInotifyEvent:end])
			rest = rest[end:]

			dir, ok := n.watched[int(e.Wd)]
			switch {
			case !ok || e.Mask == unix.IN_OPEN|unix.IN_ISDIR:
				// The event is about a place, or is harmless.
			case e.Mask == unix.IN_OPEN:
				n.recordUse("opened " + filepath.Join(dir, name))
			default:
				n.recordUse("changed " + filepath.Join(dir, name))
			}
		}
	}
}

func (n *neighbour) recordUse(use string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.uses, use) {
		n.uses = append(n.uses, use)
	}
}

// hasTaken reports whether the neighbour has replaced the directory top.
func (n *neighbour) hasTaken(top string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.taken, top)
}

// wantIgnored stops the neighbour, and fails the test if anyone has used his files.
func (n *neighbour) wantIgnored() {
	n.stop()
	n.t.Logf("on %s, the neighbour has created %q", n.host.Name, n.taken)
	if len(n.uses) == 0 {
		return
	}

	const most = 10
	list := strings.Join(n.uses[:min(len(n.uses), most)], "\n\t")
	if len(n.uses) > most {
		list += fmt.Sprintf("\n\tand %d more", len(n.uses)-most)
	}
	n.t.Errorf("on %s, the neighbour's files were used:\n\t%s", n.host.Name, list)
}
