package boot

import (
	"bytes"
	"cmp"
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

// Limits on the values in a boot record.
const (
	maxCores   = 1 << 20 // more than any host has
	MaxGPUs    = 256
	maxHubs    = 64
	maxPublish = 16
)

// isProgramName reports whether s is a valid value of Record.Program. The name has at least 128 bits in
// base 32, so that it cannot be guessed.
func isProgramName(s string) bool {
	isBase32 := strings.Trim(s, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
	return isBase32 && inRange(len(s), 26, 64)
}

// inRange reports whether low <= n <= high.
func inRange[T cmp.Ordered](n, low, high T) bool {
	return low <= n && n <= high
}

// Record is the complete configuration that an agent (a pilot or hub process) gets at startup. It contains
// a secret, so it is passed through a pipe or in a file of mode 0600. The agent removes the file after
// reading it, unless Keep is set.
type Record struct {
	Version int            `json:"v"` // the launcher's [wire.Protocol]
	Session wire.SessionID `json:"session"`
	Site    string         `json:"site"`
	Role    wire.Role      `json:"role"` // a pilot or a hub

	Pin    string `json:"pin"`    // SHA-256 of the CA's public key (SPKI), hexadecimal
	Token  string `json:"token"`  // name of the token with which the agent authenticates when it joins the session
	Secret string `json:"secret"` // the token's secret, hexadecimal

	// Hubs lists the hub addresses through which a pilot joins the session, in the order in which they are
	// tried. Each is "unix:/path", "tcp:host:port" or "public:host:port". The last form is for a public
	// hub, through which only the launcher admits nodes. The list is empty for a hub, because the launcher
	// connects to its Socket.
	Hubs []string `json:"hubs,omitempty"`

	// PublicHubs lists the public hubs of other sites, as "public:host:port". A hub stays connected to each.
	PublicHubs []string `json:"public_hubs,omitempty"`

	// HangUp means that the only hub is a process on this machine. If its socket refuses connections, the
	// hub has exited permanently and the agent exits too.
	HangUp bool `json:"hang_up,omitempty"`

	// HubsFile is the absolute path of a file with the current hub addresses, one per line, or empty. The
	// agent reads it whenever it cannot reach any hub.
	HubsFile string `json:"hubs_file,omitempty"`

	// A pilot leaves when StopFile or FinishFile appears, and reports the reason in that file. After
	// StopFile its workers are asked to save their state. After FinishFile they run to completion.
	StopFile   string `json:"stop_file,omitempty"`
	FinishFile string `json:"finish_file,omitempty"`

	// Rented is set at a site whose hosts cost money for as long as their pilots run.
	Rented bool `json:"rented,omitempty"`
	// MaxHeld limits the bytes of results that a hub holds or has sent on during its life, because its host may send
	// only so much. 0 means no limit.
	MaxHeld int64 `json:"max_held,omitempty"`

	// Publish lists the files that a hub maintains for use as the pilots' HubsFile. The hub writes its
	// listening addresses to each, with mode 0600, whenever they change.
	Publish []string `json:"publish,omitempty"`

	// Shared is the absolute path of the session's directory on a cluster's shared file system, or empty. Undelivered
	// results and checkpoints wait there. A compute node may not see it.
	Shared string `json:"shared,omitempty"`
	// SharedLimit limits the bytes that all hubs and pilots together store in Shared. 0 means no limit.
	SharedLimit int64 `json:"shared_limit,omitempty"`

	// Program is the secret name under which compute nodes download the pilot binary from a hub's
	// listening addresses. Empty means that the hub does not serve it.
	Program string `json:"program,omitempty"`

	// BesidePilots means that a hub runs on the same host as its pilots. Like them, it may then listen for
	// the few seconds of a hole punch. A hub on a head node or gateway never does.
	BesidePilots bool `json:"beside_pilots,omitempty"`

	// Keep means that other pilots read the same file with this Record, so it is not removed. Otherwise
	// the file came with the agent's batch job, and the agent removes it together with the pilot binary in
	// the same directory.
	Keep bool `json:"keep,omitempty"`

	// Base is the directory that holds session directories; see [disk.BaseName]. If it is empty, a pilot
	// searches its host for scratch space: in Scratch if that is set, and otherwise in the usual
	// locations.
	Base    string `json:"base,omitempty"`
	Scratch string `json:"scratch,omitempty"` // absolute path; only if Base is empty

	// Socket is the file name of the agent's socket in the session directory. If Base is empty, the agent
	// appends a hyphen and its process ID, because agents that share a boot file may share a host. It then
	// also makes the session directory its current directory.
	Socket string `json:"socket,omitempty"`

	// Packages is a directory in which a pilot on the launcher's machine caches installed packages for later sessions.
	Packages string `json:"packages,omitempty"`

	// Loans begins the paths of the copies of inputs that a pilot on the launcher's machine may take; see package store.
	Loans string `json:"loans,omitempty"`

	// Cache is the size limit in bytes of the site's cache of packages and files. 0 means that there is none.
	// The agent puts the cache below CacheDir if that is usable on its host, and otherwise in scratch space.
	Cache    int64  `json:"cache,omitempty"`
	CacheDir string `json:"cache_dir,omitempty"`

	Name   string `json:"name,omitempty"`   // the host's name; empty means the system's host name
	Start  uint32 `json:"start,omitempty"`  // see [wire.Peer]
	Slots  int    `json:"slots,omitempty"`  // 0 means one per core
	Cores  int    `json:"cores,omitempty"`  // cores offered; 0 means all usable ones
	Memory int64  `json:"memory,omitempty"` // bytes offered; 0 means nine tenths of the machine's
	Disk   int64  `json:"disk,omitempty"`   // bytes of scratch offered; 0 means all free space
	GPUs   int    `json:"gpus,omitempty"`   // maximum GPUs offered; 0 means all available ones

	Lease       Duration `json:"lease"`                  // how long the agent keeps running without a heartbeat from the launcher
	Alone       Duration `json:"alone,omitempty"`        // how long workers keep running without a heartbeat from the launcher; 0 means the job's lease
	NodeTimeout Duration `json:"node_timeout,omitempty"` // how long others wait for this agent when it is silent, and it for them; 0 means the default
	Idle        Duration `json:"idle,omitempty"`         // how long an idle pilot waits for more work; if not 0, jobs take turns on the pilot and their files are cached
	Walltime    Duration `json:"walltime,omitempty"`     // the agent leaves before this much time has passed; 0 means never
	// StopBefore is how long before the end of the agent's wall time its workers are asked to stop. 0
	// means the default.
	StopBefore Duration `json:"stop_before,omitempty"`

	Free    bool `json:"free,omitempty"`    // offer only the host's resources that other users leave idle
	Nice    int  `json:"nice,omitempty"`    // nice value for the agent and its workers
	Verbose bool `json:"verbose,omitempty"` // log debug messages too

	// Setup holds the site's shell setup lines. Workers inherit the environment that they produce. SetupAt
	// is their position in the sites file, for error messages.
	Setup   []string `json:"setup,omitempty"`
	SetupAt string   `json:"setup_at,omitempty"`

	// Programs lists the commands that workers need on their PATH. A pilot whose host lacks one exits.
	Programs []string `json:"programs,omitempty"`
	// Container means that the pilot runs in a container. Workers get its environment, not that of a login shell.
	Container bool `json:"container,omitempty"`
	// Sandbox means that the workers of all jobs run in a sandbox.
	Sandbox   bool      `json:"sandbox,omitempty"`
	Overlayfs Overlayfs `json:"overlayfs,omitempty"`
	// WritableData means that the site has protect_data = false.
	WritableData bool `json:"writable_data,omitempty"`
	// NoProjectMount means that the site has mount_project = false.
	NoProjectMount bool `json:"no_project_mount,omitempty"`

	// Guest is set if the host's owner has started the pilot with an invitation.
	Guest *Guest `json:"guest,omitempty"`

	// JobNetwork means that jobs may need a private network. The pilot then tests whether its host allows
	// one.
	JobNetwork bool `json:"job_network,omitempty"`
	// GPUModel restricts the offered GPUs to one model, such as "a100". A pilot whose host lacks that
	// model exits.
	GPUModel string `json:"gpu_model,omitempty"`

	// HubCPU and HubBandwidth limit a hub's use of its host. 0 means no limit. They throttle only bulk
	// transfers, both relayed ones and the hub's own.
	HubCPU       uint32 `json:"hub_cpu,omitempty"`       // thousandths of a core
	HubBandwidth uint64 `json:"hub_bandwidth,omitempty"` // bytes per second, both ways together
}

// Guest holds the settings of a pilot that does not trust its launcher. The fields Cores, Memory, Disk and
// GPUs of its [Record] are limits that no job can exceed.
type Guest struct {
	Trust     bool  `json:"trust,omitempty"`     // the owner accepts a weaker sandbox, or none, if the host has no better one
	WhenIdle  bool  `json:"when_idle,omitempty"` // workers give way when the owner's programs need the processor
	Bandwidth int64 `json:"bandwidth,omitempty"` // bytes per second, both ways together; 0 means no limit

	// Join is sent to the launcher. The [Record] has no Site, because the launcher chooses that.
	Join wire.GuestJoin `json:"join"`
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

// Read reads a boot record of at most [MaxSize] bytes and validates it. Its errors never contain the
// secret.
func Read(r io.Reader) (*Record, error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	if err != nil {
		return nil, fmt.Errorf("read boot record: %w", err)
	}
	if len(data) > MaxSize {
		return nil, fmt.Errorf("boot record is larger than %d bytes", MaxSize)
	}

	// Check the version first, because a record of another version may have other fields.
	var launcher struct{ V int }
	if json.Unmarshal(data, &launcher) == nil && launcher.V != wire.Protocol {
		return nil, fmt.Errorf("this pilot is from another version of zorilla: it has protocol %d, and the launcher has %d", wire.Protocol, launcher.V)
	}

	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	b := new(Record)
	if err := dec.Decode(b); err != nil {
		return nil, fmt.Errorf("invalid boot record: %w", err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return nil, errors.New("invalid boot record: unexpected data after the JSON object")
	}

	if err := b.validate(); err != nil {
		return nil, fmt.Errorf("invalid boot record: %w", err)
	}
	return b, nil
}

// Encode sets r.Version, validates r, and returns the JSON encoding that [Read] accepts.
func (r *Record) Encode() ([]byte, error) {
	r.Version = wire.Protocol
	if err := r.validate(); err != nil {
		return nil, fmt.Errorf("invalid boot record: %w", err)
	}
	return json.Marshal(r)
}

// validate returns the first problem of a record. TestReadRejectsInvalidRecord has examples.
func (r *Record) validate() error {
	checks := []func() error{
		r.validateCredentials,
		r.validateRole,
		r.validateHubSettings,
		r.validateSessionDir,
		r.validateDurations,
		r.validateHost,
		r.validatePaths,
		r.validateAddresses,
		r.Session.Validate,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (r *Record) validateCredentials() error {
	pin, err := hex.DecodeString(r.Pin)
	if err != nil || len(pin) != 32 {
		return errors.New("pin is not 64 hexadecimal digits")
	}
	secret, err := hex.DecodeString(r.Secret)
	if err != nil || !inRange(len(secret), 16, 64) {
		return errors.New("secret is not 32 to 128 hexadecimal digits")
	}
	return nil
}

// validateRole checks that the agent has a way to join the session that suits its role.
func (r *Record) validateRole() error {
	namesHubs := len(r.Hubs) > 0 || r.HubsFile != ""
	listens := r.Socket != ""

	switch r.Role {
	case wire.RolePilot:
		if !namesHubs && !listens {
			return errors.New("a pilot needs hub addresses, a hubs file or a socket")
		}
		if len(r.Publish) > 0 {
			return errors.New("a pilot cannot publish hub addresses")
		}
		return nil

	case wire.RoleHub:
		onlyListens := listens && !namesHubs
		dialsLauncher := r.HangUp && len(r.Hubs) > 0 && !listens // a hub does that only on the launcher's machine
		if !onlyListens && !dialsLauncher {
			return errors.New("a hub needs a socket, and must not have hub addresses or a hubs file")
		}
		return nil

	case wire.RoleLauncher:
		return errors.New("a launcher needs no boot record")
	default:
		return errors.New("invalid role")
	}
}

// validateHubSettings checks the number of hubs, and the fields that only a hub may have.
func (r *Record) validateHubSettings() error {
	if len(r.Hubs) > maxHubs {
		return fmt.Errorf("too many hub addresses (%d)", len(r.Hubs))
	}
	if len(r.Publish) > maxPublish {
		return fmt.Errorf("too many files to publish (%d)", len(r.Publish))
	}

	mayServeProgram := r.Role == wire.RoleHub && isProgramName(r.Program)
	if r.Program != "" && !mayServeProgram {
		return fmt.Errorf("a %v cannot serve the pilot binary under the name %.64q", r.Role, r.Program)
	}

	limitsCPU := r.HubCPU != 0
	limitsBandwidth := r.HubBandwidth != 0
	switch {
	case r.Role == wire.RolePilot && (limitsCPU || limitsBandwidth):
		return errors.New("hub_cpu and hub_bandwidth do not apply to a pilot")
	case limitsCPU && !inRange(r.HubCPU, policy.MinCPU, policy.MaxCPU):
		return fmt.Errorf("hub_cpu is out of range: %d thousandths of a core", r.HubCPU)
	case limitsBandwidth && !inRange(r.HubBandwidth, policy.MinRate, policy.MaxRate):
		return fmt.Errorf("hub_bandwidth is out of range: %d bytes per second", r.HubBandwidth)
	}
	return nil
}

// validateSessionDir checks the fields that locate the session directory and the socket in it.
func (r *Record) validateSessionDir() error {
	if r.Base == "" && r.Role == wire.RoleHub {
		return errors.New("a hub needs a base directory")
	}
	if r.Base != "" && r.Scratch != "" {
		return errors.New("base and scratch must not both be set")
	}

	namesDirectory := r.Socket == "." || r.Socket == ".."
	if namesDirectory || strings.ContainsAny(r.Socket, "/\x00") {
		return fmt.Errorf("socket %q is not a file name", r.Socket)
	}
	return nil
}

func (r *Record) validateDurations() error {
	switch {
	case r.NodeTimeout < 0:
		return errors.New("the timeout is negative")
	case r.Alone < 0:
		return errors.New("the duration alone is negative")
	case r.Lease <= 0:
		return errors.New("lease must be positive")
	case r.StopBefore < 0:
		return errors.New("stop_before is negative")
	case r.Walltime < 0:
		return errors.New("walltime is negative")
	}
	return nil
}

// validateHost checks the host's resources and its name.
func (r *Record) validateHost() error {
	switch {
	case !inRange(r.Slots, 0, process.MaxSlots),
		!inRange(r.Cores, 0, maxCores),
		!inRange(r.GPUs, 0, MaxGPUs),
		r.Memory < 0,
		r.Disk < 0:
		return errors.New("slots, cores, memory, disk or gpus is out of range")
	case len(r.Name) > wire.MaxName:
		return fmt.Errorf("host name is too long (%d bytes)", len(r.Name))
	}
	return nil
}

// validatePaths checks that each path is absolute. Only those in Publish must not be empty.
func (r *Record) validatePaths() error {
	optional := []string{r.Base, r.Scratch, r.HubsFile, r.Shared, r.StopFile, r.FinishFile, r.Packages, r.Loans, r.CacheDir}
	for _, path := range slices.Concat(optional, r.Publish) {
		isRelative := path != "" && !isAbs(path)
		if isRelative || strings.ContainsRune(path, 0) {
			return fmt.Errorf("%q is not an absolute path", path)
		}
	}

	if slices.Contains(r.Publish, "") {
		return errors.New("publish contains an empty path")
	}
	return nil
}

func (r *Record) validateAddresses() error {
	for _, h := range slices.Concat(r.Hubs, r.PublicHubs) {
		if _, _, err := SplitAddress(h); err != nil {
			return err
		}
	}
	return nil
}

// isAbs reports whether name is absolute at a site or on this machine. A launcher writes
// records for both, and on Windows their paths differ in form.
func isAbs(name string) bool {
	return strings.HasPrefix(name, "/") || filepath.IsAbs(name)
}

// Public is the network name of public hubs in the addresses of a boot record.
const Public = "public"

// SplitAddress splits "unix:/path", "tcp:host:port" or "public:host:port" into network and address.
func SplitAddress(s string) (network, address string, err error) {
	network, address, ok := strings.Cut(s, ":")
	knownNetwork := network == "unix" || network == "tcp" || network == Public
	if !ok || address == "" || !knownNetwork {
		return "", "", fmt.Errorf("invalid address %q: want unix:PATH, tcp:HOST:PORT or public:HOST:PORT", s)
	}
	return network, address, nil
}

// Overlayfs says when the workers of a pilot share their inputs through an overlayfs mount. The zero value means that they
// do if copying is expensive.
type Overlayfs string

// The values of the site key "overlayfs", besides "auto".
const (
	OverlayfsAlways Overlayfs = "always" // whenever the host and the job allow it
	OverlayfsNever  Overlayfs = "never"
)
