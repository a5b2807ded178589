package testbed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// leftoverTimeout is how long NoLeftovers waits for a host to become clean.
	leftoverTimeout = 30 * time.Second
	// clusterLeftoverTimeout replaces leftoverTimeout on a cluster, where the scheduler's daemons end jobs only at
	// their next poll.
	clusterLeftoverTimeout = 2 * time.Minute
	// leftoverLines is the maximum number of leftovers that NoLeftovers reports.
	leftoverLines = 50
)

// writable returns the directories to which the host's users can write.
func (h *Host) writable() []string {
	places := []string{"/tmp", "/var/tmp", "/dev/shm", "/run", "/home"}
	for _, d := range h.disks {
		if d.shared && !slices.Contains(places, d.at) {
			places = append(places, d.at)
		}
	}
	return places
}

// fileState holds the attributes that show whether a file has changed.
type fileState struct {
	mode fs.FileMode
	uid  uint32
	size int64
	mod  time.Time
}

func stateOf(info fs.FileInfo) fileState {
	s := fileState{mode: info.Mode(), uid: ownerOf(info)}
	if !info.IsDir() { // a directory's entries are compared individually
		s.size = info.Size()
		s.mod = info.ModTime()
	}
	return s
}

// snapshot lists the files in the given directories. It must run inside the host. It skips files that are
// deleted during the walk.
func snapshot(places []string) (map[string]fileState, error) {
	files := make(map[string]fileState)
	for _, top := range places {
		err := filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
			if err == nil && name != sshdPid && !strings.HasPrefix(filepath.Base(name), pbsLastQuery) {
				var info fs.FileInfo
				if info, err = d.Info(); err == nil {
					files[name] = stateOf(info)
				}
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

func (h *Host) takeBaseline() error {
	return h.inside(func() error {
		files, err := snapshot(h.writable())
		h.mu.Lock()
		defer h.mu.Unlock()
		h.baseline = files
		return err
	})
}

// renewBaseline is takeBaseline for a host that was restarted. Files on the host's disks retain their old
// baseline.
func (h *Host) renewBaseline() error {
	return h.inside(func() error {
		files, err := snapshot(h.writable())
		h.mu.Lock()
		defer h.mu.Unlock()
		onDisk := func(name string) bool {
			return slices.ContainsFunc(h.disks, func(d disk) bool { return strings.HasPrefix(name, d.at+"/") })
		}
		maps.DeleteFunc(h.baseline, func(name string, _ fileState) bool { return !onDisk(name) })
		for name, state := range files {
			if !onDisk(name) {
				h.baseline[name] = state
			}
		}
		return err
	})
}

// expectAll adds dir and its current contents to the baseline, so that they do not count as leftovers. It
// returns the previous baseline.
func (h *Host) expectAll(dir string) (before map[string]fileState, err error) {
	err = h.inside(func() error {
		files, err := snapshot(h.writable())
		h.mu.Lock()
		defer h.mu.Unlock()
		before = maps.Clone(h.baseline)
		maps.DeleteFunc(files, func(name string, _ fileState) bool {
			return name != dir && !strings.HasPrefix(name, dir+"/")
		})
		maps.Copy(h.baseline, files)
		return err
	})
	return before, err
}

// expect adds the file name, in its current state, to the baseline.
func (h *Host) expect(name string) error {
	return h.inside(func() error {
		info, err := os.Lstat(name)
		if err != nil {
			return err
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.baseline[name] = stateOf(info)
		return nil
	})
}

// Leftovers returns one line for each of these things that has appeared on the host since it started:
//
//   - processes of alice and bob, except sshd's own;
//   - files of any kind that were created or changed in /tmp, /var/tmp, /dev/shm, /run and /home;
//   - listening TCP and Unix sockets and bound UDP sockets, except sshd's.
//
// The processes of an open session count. On a cluster's host or a [Server], only the processes, files and sockets of
// alice and bob count, because all others belong to the daemons.
func (h *Host) Leftovers(ctx context.Context) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var left []string
	err := h.inside(func() error {
		procs, err := processes()
		if err != nil {
			return err
		}
		for _, p := range procs {
			if a, ok := accountOf(p.User); ok && a.login && !p.sshd {
				left = append(left, "process "+p.String())
			}
		}
		files, err := h.newFiles()
		if err != nil {
			return err
		}
		left = append(left, files...)
		sockets, err := listening(procs, h.mayOwn)
		left = append(left, sockets...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list leftovers on %s: %w", h.Name, err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(left, func(line string) bool { return slices.Contains(h.resident, line) }), nil
}

// newFiles compares the writable directories with the baseline. It must run inside the host.
func (h *Host) newFiles() ([]string, error) {
	files, err := snapshot(h.writable())
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	var left []string
	for name, now := range files {
		then, known := h.baseline[name]
		switch {
		case !h.mayOwn(userName(now.uid)): // the file belongs to a user whom the test does not examine
		case !known:
			left = append(left, fmt.Sprintf("%s %s of %s, %d bytes", kind(now.mode), name, userName(now.uid), now.size))
		case then != now:
			left = append(left, fmt.Sprintf("%s %s of %s, changed", kind(now.mode), name, userName(now.uid)))
		}
	}
	slices.Sort(left)
	return left, nil
}

// mayOwn reports whether the files and sockets of user can count as leftovers.
func (h *Host) mayOwn(user string) bool {
	a, ok := accountOf(user)
	return h.daemons == nil || (ok && a.login)
}

func kind(mode fs.FileMode) string {
	switch mode.Type() {
	case 0:
		return "file"
	case fs.ModeDir:
		return "directory"
	case fs.ModeSymlink:
		return "link"
	case fs.ModeSocket:
		return "socket"
	case fs.ModeNamedPipe:
		return "pipe"
	default:
		return "device"
	}
}

func userName(uid uint32) string {
	for _, a := range accounts() {
		if a.uid == uid {
			return a.name
		}
	}
	return fmt.Sprintf("uid %d", uid)
}

// NoLeftovers fails the test unless [Host.Leftovers] becomes empty within 30 s, or within 2 minutes on a
// cluster's host. It waits because processes may take some time to exit.
func (h *Host) NoLeftovers(t testing.TB) {
	t.Helper()
	limit := leftoverTimeout
	if h.daemons != nil {
		limit = clusterLeftoverTimeout
	}
	h.noLeftoversWithin(t, limit)
}

func (h *Host) noLeftoversWithin(t testing.TB, limit time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var left []string
	err := poll(ctx, 50*time.Millisecond, func() (bool, error) {
		now, err := h.Leftovers(ctx)
		if err != nil {
			return false, err
		}
		left = now
		return len(left) == 0, nil
	})
	switch {
	case len(left) > 0:
		more := ""
		if len(left) > leftoverLines {
			more = fmt.Sprintf("\n\tand %d more", len(left)-leftoverLines)
			left = left[:leftoverLines]
		}
		t.Errorf("leftovers on %s after %v:\n\t%s%s", h.Name, limit, strings.Join(left, "\n\t"), more)
	case err != nil:
		t.Errorf("check %s for leftovers: %v", h.Name, err)
	}
}
