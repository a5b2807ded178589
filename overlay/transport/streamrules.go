package transport

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A streamRule states which roles may open one kind of stream, and the limits of its first exchange.
type streamRule struct {
	// callers are the roles that may open the stream. The endpoint resets a stream from any
	// other role before its handler runs.
	callers []wire.Role
	// noGuests is set if the pilots of guests may not open the stream.
	noGuests bool
	// bulk is set for streams that carry much data. They use a connection reserved for bulk data, or are
	// paced so that they do not delay control messages.
	bulk bool

	maxRequest     int           // size of the request in bytes; zero means wire.MaxFrame
	maxReply       int           // size of one reply in bytes; zero means wire.MaxFrame
	requestTimeout time.Duration // how long the handler waits for the request
	replyTimeout   time.Duration // how long the caller waits for one reply; zero leaves it to the caller's context
}

// The sets of roles that may open a kind of stream.
var (
	launchers = []wire.Role{wire.RoleLauncher}
	hubs      = []wire.Role{wire.RoleHub}
	members   = []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher}
)

// streamRules has a row for every kind of stream that a [Handler] may serve. [New] rejects a
// handler for any other kind.
//
// Where the right to call depends on the request, such as a grant for the job that it names,
// the row admits all members and its comment names the check that the handler makes.
var streamRules = map[wire.StreamKind]streamRule{
	wire.StreamLog: {
		callers:        launchers,
		bulk:           true,
		maxRequest:     16,
		maxReply:       wire.MaxLog + 16,
		requestTimeout: 10 * time.Second,
		replyTimeout:   2 * time.Minute,
	},
	wire.StreamDial: {
		callers:        launchers,
		bulk:           true,
		maxRequest:     1 << 10,
		requestTimeout: 10 * time.Second,
		replyTimeout:   2 * time.Minute,
	},
	wire.StreamListen: {
		callers:        launchers,
		maxRequest:     1 << 10,
		requestTimeout: 10 * time.Second,
		replyTimeout:   2 * time.Minute,
	},
	wire.StreamGrow: {
		callers:        launchers,
		requestTimeout: 10 * time.Second,
		replyTimeout:   5 * time.Minute, // the hub first waits for a running scheduler command
	},
	wire.StreamExport: {
		callers:        launchers,
		requestTimeout: 10 * time.Second,
		replyTimeout:   10 * time.Second,
	},
	wire.StreamOutDir: {
		callers:        launchers,
		requestTimeout: time.Minute,
	},
	// The caller must be the launcher of the job that it names.
	wire.StreamReader: {
		callers:        launchers,
		maxRequest:     128,
		requestTimeout: 10 * time.Second,
	},
	// The caller must be a pilot of the hub's site.
	wire.StreamDeliver: {
		callers:        members,
		noGuests:       true,
		requestTimeout: 10 * time.Second,
	},
	wire.StreamSiteFile: { // the hub checks the export's key, and the proof of a path
		callers:        members,
		requestTimeout: 10 * time.Second,
		replyTimeout:   time.Minute, // the hub first waits for its file system
	},
	wire.StreamSiteCopy: { // the caller must know the key of the copy
		callers: members,
		bulk:    true,
	},
	wire.StreamPlatform: {
		callers:        launchers,
		maxRequest:     16,
		maxReply:       80,
		requestTimeout: 10 * time.Second,
		replyTimeout:   10 * time.Second,
	},
	wire.StreamListHeld: {
		callers:        launchers,
		maxRequest:     wire.MaxPath + 64,
		requestTimeout: 10 * time.Second,
		replyTimeout:   time.Minute, // the node may have to search thousands of directories
	},
	wire.StreamDeleteHeld: {
		callers:        launchers,
		maxReply:       16,
		requestTimeout: 10 * time.Second,
		replyTimeout:   time.Minute, // as for StreamListHeld
	},
	wire.StreamTraffic: {
		callers:        launchers,
		maxRequest:     16,
		requestTimeout: 10 * time.Second,
		replyTimeout:   10 * time.Second,
	},
	// The caller must be the launcher of the job that it names.
	wire.StreamTail: {
		callers:        launchers,
		maxRequest:     128,
		maxReply:       wire.MaxTail + 32,
		requestTimeout: 10 * time.Second,
		replyTimeout:   30 * time.Second,
	},
	// The calling hub must have been appointed by the launcher to manage the job.
	wire.StreamManagerFiles: {
		callers:        hubs,
		maxRequest:     8 << 10,
		requestTimeout: 10 * time.Second,
		replyTimeout:   10 * time.Minute, // the launcher may have to download packages or read large files
	},
	// The caller must be a pilot of the hub's site.
	wire.StreamHandover: {
		callers:        members,
		noGuests:       true,
		requestTimeout: 10 * time.Second,
	},
	// The caller must have the right to read the job's files. This also holds for StreamInventory,
	// StreamFetch and StreamSwarm.
	wire.StreamPackages: {
		callers:        members,
		requestTimeout: time.Minute,
		replyTimeout:   time.Minute,
	},
	wire.StreamInventory: {
		callers:        members,
		maxReply:       32,
		requestTimeout: 30 * time.Second,
		replyTimeout:   time.Minute,
	},
	wire.StreamFetch: {
		callers: members,
		bulk:    true,
	},
	wire.StreamSwarm: {
		callers:        members,
		bulk:           true,
		maxRequest:     32 << 10,
		requestTimeout: 30 * time.Second,
	},
	// The caller must know the random secret that names the requested snapshot of a program's files.
	wire.StreamReplica: {
		callers: members,
		bulk:    true,
	},
	// Only a launcher may order a node to store checkpoints. For other requests the caller must run the
	// worker that it names, or be a pilot of the hub's own site.
	wire.StreamVersions: {
		callers:        members,
		maxRequest:     wire.MaxVersionCall,
		requestTimeout: 30 * time.Second,
	},
	// The caller must be a pilot to which workers of the job were assigned. A pilot serves only its own site.
	wire.StreamRoster: {
		callers:        members,
		maxRequest:     512,
		requestTimeout: 20 * time.Second,
	},
	// The caller must run the attempt (one start of a worker) that it names. This also holds for
	// StreamNetwork, StreamChannel, StreamStdin and StreamInputs.
	wire.StreamOutput: {
		callers:        members,
		bulk:           true,
		maxRequest:     1 << 10,
		maxReply:       1 << 10,
		requestTimeout: 30 * time.Second,
		replyTimeout:   30 * time.Second,
	},
	wire.StreamNetwork: {
		callers:        members,
		bulk:           true,
		maxRequest:     256,
		maxReply:       16,
		requestTimeout: 20 * time.Second,
	},
	wire.StreamChannel: {
		callers:        members,
		bulk:           true,
		maxRequest:     4 << 10,
		requestTimeout: time.Minute,
	},
	wire.StreamStdin: {
		callers:        members,
		bulk:           true,
		maxRequest:     256,
		requestTimeout: time.Minute,
	},
	wire.StreamInputs: {
		callers:        members,
		maxRequest:     4 << 10,
		requestTimeout: time.Minute,
		replyTimeout:   time.Minute,
	},
	// The handler checks the permitted callers for each operation; see package pilot/access.
	wire.StreamAccess: {
		callers:        members,
		bulk:           true,
		maxRequest:     4 * wire.MaxReason,
		maxReply:       4 * wire.MaxReason,
		requestTimeout: time.Minute,
		replyTimeout:   time.Minute,
	},
	// The endpoint serves this kind itself, unless a test replaces the handler.
	wire.StreamReach: {
		callers:  members,
		noGuests: true,
	},
}

// MayOpen reports whether a node with the given role may open a stream of the given kind
// to a [Handler].
func MayOpen(role wire.Role, kind wire.StreamKind) bool {
	return slices.Contains(streamRules[kind].callers, role)
}

// mayOpen is [MayOpen] for a peer, which may be a guest.
func (p *Peer) mayOpen(kind wire.StreamKind) bool {
	return MayOpen(p.Role, kind) && !(streamRules[kind].noGuests && wire.IsGuest(p.Site))
}

// isBulk reports whether a kind of stream carries much data.
func isBulk(kind wire.StreamKind) bool {
	return kind == wire.StreamLane || streamRules[kind].bulk
}
