package boot

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// MaxSize is the largest boot record, in bytes.
const MaxSize = 64 << 10

// Limits of what a boot record says.
const (
	maxCores   = 1 << 20 // more than any host has
	MaxGPUs    = 256
	maxPublish = 16
)

// isProgramName reports whether a program may be asked for by that name. It has at least
// 128 bits in base 32, so that nobody guesses it.
func isProgramName(s string) bool {
	return len(s) >= 26 && len(s) <= 64 && strings.Trim(s, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// Record is all an agent is told at its start. It holds a secret: it travels on
// a pipe or in a file of mode 0600. The agent removes the file once it has read
// it, unless other agents are to read it too.
type Record struct {
	Version int            `json:"v"` // 1
	Session wire.SessionID `json:"session"`
	Site    string         `json:"site"`
	Role    wire.Role      `json:"role"` // a pilot or a hub

	Pin    string `json:"pin"`    // SHA-256 of the CA's public key (SPKI), hexadecimal
	Token  string `json:"token"`  // the admission token's name
	Secret string `json:"secret"` // and its secret, hexadecimal

	// Hubs are the addresses to join through, tried in order:
	// "unix:/path", "tcp:host:port" or, for a public hub, where only the launcher
	// admits, "public:host:port". A hub has none: it is called on Socket.
	Hubs []string `json:"hubs,omitempty"`

	// HangUp means that the one hub is a program on this same machine: when
	// its socket refuses connections it is gone for good, and so are we.
	HangUp bool `json:"hang_up,omitempty"`

	// HubsFile is a file that names the hubs as they are now, one a line. It is
	// read whenever no hub can be reached. An absolute path, or none.
	HubsFile string `json:"hubs_file,omitempty"`

	// A pilot leaves when one of these files appears, for the reason in it. After StopFile its
	// workers are told to save their state; after FinishFile they run to their end.
	StopFile   string `json:"stop_file,omitempty"`
	FinishFile string `json:"finish_file,omitempty"`

	// Publish are files that a hub keeps for the HubsFile of pilots: it writes
	// the addresses it listens on into each, mode 0600, whenever they change.
	Publish []string `json:"publish,omitempty"`

	// Program is the name by which compute nodes ask a hub for its own program, the
	// pilot, on the addresses it listens on; empty: it is not given.
	Program string `json:"program,omitempty"`

	// Keep means that other agents read this boot file as well: it stays. One
	// that is not kept came with the agent's job: what lies in its directory
	// goes with it, this program too.
	Keep bool `json:"keep,omitempty"`

	// Base is the directory that holds session directories, see [disk.BaseName]. A
	// pilot that is told none looks for scratch on the host it finds itself
	// on: in Scratch when there is one, else where hosts have it.
	Base    string `json:"base,omitempty"`
	Scratch string `json:"scratch,omitempty"` // absolute path, without Base

	// Socket is the file name of the agent's own socket in the session
	// directory. Without Base a hyphen and the agent's process id follow it, for
	// agents that read one file may be on one host; the session directory is
	// their working directory.
	Socket string `json:"socket,omitempty"`

	// Packages is the directory where installed packages of jobs stay for later sessions.
	// CachePackages has them stay in Base. Else they go with this session.
	Packages      string `json:"packages,omitempty"`
	CachePackages bool   `json:"keep_packages,omitempty"`

	// CacheFiles has the files of jobs stay in Base for later sessions.
	CacheFiles bool `json:"keep_files,omitempty"`
	// Cache bounds the bytes of these files, and those of the packages in Base; 0 means the usual bounds.
	Cache int64 `json:"cache,omitempty"`

	Name   string `json:"name,omitempty"`   // the host's name; empty asks the system
	Start  uint32 `json:"start,omitempty"`  // see [wire.Peer]
	Slots  int    `json:"slots,omitempty"`  // 0 means one per core
	Cores  int    `json:"cores,omitempty"`  // cores offered; 0 means all usable ones
	Memory int64  `json:"memory,omitempty"` // bytes offered; 0 means nine tenths of the machine's
	Disk   int64  `json:"disk,omitempty"`   // bytes of scratch offered; 0 means what is free
	GPUs   int    `json:"gpus,omitempty"`   // GPUs offered, at most; 0 means all there are for us

	Lease    Duration `json:"lease"`              // life without a sign of life
	Alone    Duration `json:"alone,omitempty"`    // of workers, without a sign of life; 0 means what their job says
	Idle     Duration `json:"idle,omitempty"`     // how long a pilot waits for more work; unless it is 0, jobs take turns and files are cached
	Walltime Duration `json:"walltime,omitempty"` // the agent leaves before this much time has passed; 0 means never
	// StopBefore is how long before its wall time ends workers are told to stop; 0
	// means the usual time.
	StopBefore Duration `json:"stop_before,omitempty"`

	Free    bool `json:"free,omitempty"`    // take only what others on the host do not use
	Nice    int  `json:"nice,omitempty"`    // scheduling priority to take
	Verbose bool `json:"verbose,omitempty"` // log more

	// Setup is lines of the site's for the shell, whose environment workers inherit, and
	// SetupAt where the user has written them, for people.
	Setup   []string `json:"setup,omitempty"`
	SetupAt string   `json:"setup_at,omitempty"`

	// Programs are what workers need on their PATH: a pilot that has not all of them leaves.
	Programs []string `json:"programs,omitempty"`
	// JobNetwork says that jobs may need a network of their own: a pilot tries whether its host allows that.
	JobNetwork bool `json:"job_network,omitempty"`
	// GPUModel is the name of the GPUs that count, such as "a100": a pilot that has none leaves.
	GPUModel string `json:"gpu_model,omitempty"`

	// What a hub may take of its host, 0 without a bound. It is bulk that is held
	// back, both what the hub passes on and its own.
	HubCPU       uint32 `json:"hub_cpu,omitempty"`       // thousandths of a core
	HubBandwidth uint64 `json:"hub_bandwidth,omitempty"` // bytes per second, both ways together
}

// Duration is a time.Duration written as text, such as "10m0s".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// Read reads and checks a boot record.
func Read(r io.Reader) (*Record, error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	if err != nil {
		return nil, fmt.Errorf("read boot record: %w", err)
	}
	if len(data) > MaxSize {
		return nil, fmt.Errorf("boot record over %d bytes", MaxSize)
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	b := new(Record)
	if err := dec.Decode(b); err != nil {
		return nil, fmt.Errorf("boot record: %w", err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return nil, errors.New("boot record: more follows it")
	}
	if err := b.validate(); err != nil {
		return nil, fmt.Errorf("boot record: %w", err)
	}
	return b, nil
}

// Encode returns the boot record as Read reads it.
func (b *Record) Encode() ([]byte, error) {
	b.Version = 1
	if err := b.validate(); err != nil {
		return nil, fmt.Errorf("boot record: %w", err)
	}
	return json.Marshal(b)
}

func (b *Record) validate() error {
	pin, err := hex.DecodeString(b.Pin)
	if err != nil || len(pin) != 32 {
		return errors.New("pin is not 64 hexadecimal digits")
	}
	secret, err := hex.DecodeString(b.Secret)
	if err != nil || len(secret) < 16 || len(secret) > 64 {
		return errors.New("secret is not 32 to 128 hexadecimal digits")
	}
	switch {
	case b.Version != 1:
		return fmt.Errorf("version %d", b.Version)
	case b.Role == wire.RoleLauncher:
		return errors.New("a launcher needs no boot record")
	case b.Role != wire.RolePilot && b.Role != wire.RoleHub:
		return errors.New("invalid role")
	case b.Role == wire.RolePilot && len(b.Hubs) == 0 && b.HubsFile == "" && b.Socket == "":
		return errors.New("a pilot needs a hub or a socket")
	case b.Role == wire.RolePilot && len(b.Publish) > 0:
		return errors.New("a pilot has nothing to publish")
	case b.Role == wire.RoleHub && (b.Socket == "" || len(b.Hubs) > 0 || b.HubsFile != ""):
		return errors.New("a hub needs a socket, on which it is called, and no hub")
	case len(b.Hubs) > 64:
		return fmt.Errorf("%d hubs", len(b.Hubs))
	case len(b.Publish) > maxPublish:
		return fmt.Errorf("%d files to publish", len(b.Publish))
	case b.Program != "" && (b.Role != wire.RoleHub || !isProgramName(b.Program)):
		return fmt.Errorf("a %v gives its program by the name %.64q", b.Role, b.Program)
	case b.Role == wire.RolePilot && (b.HubCPU != 0 || b.HubBandwidth != 0):
		return errors.New("bounds of a hub for a pilot")
	case b.HubCPU != 0 && (b.HubCPU < policy.MinCPU || b.HubCPU > policy.MaxCPU):
		return fmt.Errorf("a hub with %d thousandths of a core", b.HubCPU)
	case b.HubBandwidth != 0 && (b.HubBandwidth < policy.MinRate || b.HubBandwidth > policy.MaxRate):
		return fmt.Errorf("a hub with %d bytes per second", b.HubBandwidth)
	case b.Base == "" && b.Role == wire.RoleHub:
		return errors.New("a hub needs a base")
	case b.Base != "" && b.Scratch != "":
		return errors.New("both base and scratch")
	case strings.ContainsAny(b.Socket, "/\x00") || b.Socket == "." || b.Socket == "..":
		return fmt.Errorf("socket %q is not a file name", b.Socket)
	case b.Alone < 0:
		return errors.New("negative time alone")
	case b.Lease <= 0:
		return errors.New("no lease")
	case b.StopBefore < 0:
		return errors.New("negative time before the end")
	case b.Walltime < 0:
		return errors.New("negative wall time")
	case b.Slots < 0 || b.Slots > process.MaxSlots || b.Cores < 0 || b.Cores > maxCores || b.Memory < 0 || b.Disk < 0 || b.GPUs < 0 || b.GPUs > MaxGPUs:
		return errors.New("negative or too large resources")
	case len(b.Name) > wire.MaxName:
		return fmt.Errorf("host name of %d bytes", len(b.Name))
	}
	for _, path := range append([]string{b.Base, b.Scratch, b.HubsFile, b.StopFile, b.FinishFile, b.Packages}, b.Publish...) {
		if path != "" && !filepath.IsAbs(path) || strings.ContainsRune(path, 0) {
			return fmt.Errorf("%q is not an absolute path", path)
		}
	}
	if slices.Contains(b.Publish, "") {
		return errors.New("a file to publish without a name")
	}
	for _, h := range b.Hubs {
		if _, _, err := SplitAddress(h); err != nil {
			return err
		}
	}
	return b.Session.Validate()
}

// Public is the network, in the addresses of a boot record, of public hubs.
const Public = "public"

// SplitAddress parts "unix:/path", "tcp:host:port" and "public:host:port".
func SplitAddress(s string) (network, address string, err error) {
	network, address, ok := strings.Cut(s, ":")
	if !ok || address == "" || (network != "unix" && network != "tcp" && network != Public) {
		return "", "", fmt.Errorf("address %q is none of unix:PATH, tcp:HOST:PORT and public:HOST:PORT", s)
	}
	return network, address, nil
}
