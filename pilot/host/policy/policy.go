package policy

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"
)

// Path is where an administrator puts the policy of a host.
const Path = "/etc/zorilla/policy.toml"

// Limits of a policy.
const (
	maxSize    = 16 << 10 // bytes of the file
	MaxMessage = 400      // bytes of the message; the rest is cut off
	maxPilots  = 1 << 16
)

// Policy holds the limits of a host. The zero value allows everything.
type Policy struct {
	Deny     bool   // no hub or pilot may run
	Message  string // optional one-line message for users who are denied
	Sandbox  bool   // the workers of all jobs run in a sandbox
	NoShared bool   // a cluster gets no shared directory unless the user names one

	CPU       int           // thousandths of a core, for a hub and for all of a user's pilots together; 0 means no limit
	Bandwidth int64         // bytes per second for each hub and pilot; 0 means no limit
	Pilots    int           // concurrent pilots per user; 0 means no limit
	NoPilots  bool          // only hubs may run
	Lifetime  time.Duration // maximum run time of each hub and pilot; 0 means no limit
}

// Read reads the policy file at path. A missing file allows everything. For an invalid file, the error is
// one line that starts with the file name and the line number. After any error the policy is unknown, and
// the caller must not let anything run.
func Read(path string) (Policy, error) {
	// Do not block if path is a named pipe.
	f, err := os.OpenFile(path, os.O_RDONLY|openNoWait, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotDir) {
		return Policy{}, nil
	}
	if err != nil {
		return Policy{}, err
	}
	defer f.Close()

	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return Policy{}, fmt.Errorf("%s: not a regular file", path)
	}
	data, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err != nil {
		return Policy{}, err
	}

	p, err := Parse(data)
	if err != nil {
		return Policy{}, fmt.Errorf("%s: %w", path, err)
	}
	return p, nil
}

// Bounds describes the policy's limits for the user, such as "at most 10% of a core, 10 MB/s". It returns
// "" if there are no limits.
func (p Policy) Bounds() string {
	if p.Deny {
		return "nothing"
	}

	var parts []string
	add := func(text string) { parts = append(parts, text) }
	if p.CPU > 0 {
		add(FormatCPU(p.CPU) + " of a core")
	}
	if p.Bandwidth > 0 {
		add(FormatRate(p.Bandwidth))
	}
	switch {
	case p.NoPilots:
		add("no pilot")
	case p.Pilots == 1:
		add("1 pilot per user")
	case p.Pilots > 1:
		add(fmt.Sprintf("%d pilots per user", p.Pilots))
	}
	if p.Lifetime > 0 {
		add("each for " + formatTime(p.Lifetime))
	}

	if len(parts) > 0 {
		parts[0] = "at most " + parts[0]
	}
	if p.Sandbox {
		add("sandboxed workers")
	}
	if p.NoShared {
		add("a shared directory only if you name one")
	}
	return strings.Join(parts, ", ")
}
