package host

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// Facts are the results of probing a host.
type Facts struct {
	Platform    string   // such as "linux/amd64"
	Hostname    string   // the host name that the host itself reports
	From        string   // source address of the login, as the host sees it
	Home        string   // the user's home directory; empty if unknown
	Base        string   // the user's own directory in the scratch space when the host was probed; see [Host.Dir]
	CachedPilot string   // name of a pilot binary in Base that has the right digest, or empty
	Unchecked   bool     // some pilot binary is cached, but the probe had no digest to check it with
	Cores       int      // number of cores; 0 if unknown
	Free        int64    // free scratch space in bytes
	Gzip        bool     // gzip is installed
	FS          string   // file system type of the scratch space, such as "ext4" or "nfs4"; empty if unknown
	InHomeDir   bool     // scratch is in the home directory
	Refused     []string // scratch directories that were not usable, with reasons

	// SiteScratch is the value of $SCRATCH, if that is on a network file system. It needs Host.SeeksShared.
	SiteScratch string

	Waiting []Waiting // the other sessions with undelivered results in Base; at most maxWaiting

	CacheBase    string // the user's own directory below Host.Cache, which need not exist yet
	CacheRefused string // why Host.Cache is not usable

	Policy    policy.Policy // the policy of the host's administrator
	PolicyErr error         // error from reading or parsing the policy
}

// maxWaiting limits [Facts].Waiting.
const maxWaiting = 20

// Waiting describes a session whose directory on a host has undelivered results.
type Waiting struct {
	Session    wire.SessionID
	Unattended bool // the directory's guard has exited, so the session has no process there
}

// Probe probes the host, sets h.Facts and creates the session's directory. The map digests holds the SHA-256 of each
// available pilot binary, by platform.
func (h *Host) Probe(ctx context.Context, session wire.SessionID, lease time.Duration, digests map[string]string) error {
	args := []string{string(session), h.Scratch, seconds(lease), h.Beside}
	for platform, digest := range digests {
		args = append(args, platform+"="+digest)
	}

	f, err := h.runProbe(ctx, args...)
	if err != nil {
		return err
	}
	if err := f.ScratchError(h.Name); err != nil {
		return err
	}
	h.Facts = f
	h.SetDir(SessionDir(f.Base, session))
	return nil
}

// InspectOnly is the session name that makes a probe create nothing.
const InspectOnly = "-"

// Inspect returns the facts about a host. It creates nothing there, and does not fail for lack of a scratch directory.
func (h *Host) Inspect(ctx context.Context) (Facts, error) {
	return h.runProbe(ctx, InspectOnly, h.Scratch, "0", "")
}

// SeekShared is the argument of [ProbeScript] for Host.SeeksShared.
const SeekShared = "shared=seek"

// runProbe runs [ProbeScript] with the given arguments.
func (h *Host) runProbe(ctx context.Context, args ...string) (Facts, error) {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	if h.Cache != "" {
		args = append(args, "cache="+h.Cache)
	}
	if h.SeeksShared {
		args = append(args, SeekShared)
	}
	if h.OnlyData {
		args = append(args, "programs=no")
	}
	out, err := h.Script(ctx, ProbeScript, nil, args...)
	if err != nil {
		return Facts{}, gat.SiteErrorf(h.Name, "probe the host: %w", err)
	}
	f, err := ParseFacts(out)
	if err != nil {
		return Facts{}, gat.SiteErrorf(h.Name, "probe the host: %w", err)
	}
	return f, nil
}

// ScratchError returns an error if the probe found no usable scratch directory on the named host.
func (f *Facts) ScratchError(name string) error {
	if f.Base != "" {
		return nil
	}
	return &gat.Error{Class: gat.Permanent, Op: "find a scratch directory", Site: name,
		Err:  fmt.Errorf("no usable directory: %w", &UnusableError{f.Refused}),
		Hint: ScratchHint}
}

// An UnusableError has the reasons why a probe has refused each directory.
type UnusableError struct{ Reasons []string }

func (e *UnusableError) Error() string { return strings.Join(e.Reasons, "; ") }

// ParseFacts parses the output of [ProbeScript].
func ParseFacts(out []byte) (Facts, error) {
	var f Facts
	var policyText strings.Builder
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\n"), " ")
		switch key {
		case "platform":
			f.Platform = value
		case "host":
			f.Hostname = value
		case "from":
			f.From = value
		case "homedir":
			f.Home = value
		case "sitescratch":
			if fs, dir, _ := strings.Cut(value, " "); isNetworkFS(fs) {
				f.SiteScratch = dir
			}
		case "base":
			f.Base = value
		case "cache":
			if base, ok := strings.CutPrefix(value, "base "); ok {
				f.CacheBase = base
			} else {
				f.CacheRefused = value
			}
		case "pilot":
			f.CachedPilot = value
		case "unchecked":
			f.Unchecked = true
		case "cores":
			f.Cores, _ = strconv.Atoi(value)
		case "free":
			kib, _ := strconv.ParseInt(value, 10, 64)
			f.Free = kib << 10
		case "fs":
			f.FS = value
		case "home":
			f.InHomeDir = true
		case "held", "unattended":
			id := wire.SessionID(value)
			if id.Validate() == nil && len(f.Waiting) < maxWaiting {
				f.Waiting = append(f.Waiting, Waiting{Session: id, Unattended: key == "unattended"})
			}
		case "tool":
			f.Gzip = f.Gzip || value == "gzip"
		case "policy":
			policyText.WriteString(value + "\n")
		case "nopolicy":
			f.PolicyErr = errors.New(policy.Path + ": cannot be read")
		case "refused":
			f.Refused = append(f.Refused, value)
		}
	}

	if f.PolicyErr == nil {
		if f.Policy, f.PolicyErr = policy.Parse([]byte(policyText.String())); f.PolicyErr != nil {
			f.PolicyErr = fmt.Errorf("%s: %w", policy.Path, f.PolicyErr)
		}
	}

	if f.Platform == "" {
		return f, fmt.Errorf("unexpected output %q", firstLine(out))
	}
	if f.Base != "" && !path.IsAbs(f.Base) {
		return f, fmt.Errorf("scratch directory %q is not an absolute path", f.Base)
	}
	return f, nil
}

// Networked reports whether the host's scratch space is on a file system that other hosts probably share.
// The home directory does not count, because it has a quota and may not be shared.
func (f *Facts) Networked() bool { return !f.InHomeDir && isNetworkFS(f.FS) }

func isNetworkFS(fs string) bool {
	switch fs {
	case "nfs", "nfs4", "lustre", "gpfs", "beegfs", "ceph", "panfs", "smb", "smb2", "smb3", "cifs", "afs", "pvfs2", "orangefs", "glusterfs", "wekafs":
		return true
	}
	return strings.HasPrefix(fs, "fuse.")
}

// SharedPlaces returns the directories that a cluster's compute nodes probably share with this host, the best first. The
// home directory is included whatever its file system, because the head node may be its server.
func (f *Facts) SharedPlaces() []string {
	return slices.DeleteFunc([]string{f.SiteScratch, f.Home}, func(dir string) bool { return !path.IsAbs(dir) })
}

// Denial returns the reason why the host's policy forbids running a hub (if hub is set) or pilots (if
// pilots is set). It returns nil if the policy allows them.
func (f *Facts) Denial(hub, pilots bool) *policy.Denial {
	d := policy.DenialOf(f.Hostname, f.Policy, f.PolicyErr)
	if d != nil && (hub || pilots) {
		return d
	}
	if d == nil && pilots {
		return policy.NoPilots(f.Hostname, f.Policy)
	}
	return nil
}
