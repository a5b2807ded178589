// Package staging moves files between peers: input sets to workers, and collected
// outputs home.
//
// The one rule: bytes are trusted by their digest, never by who sent them.
// Whoever holds chunks can serve them; whoever fetches them verifies each before
// it keeps it.
//
//	home                                 pilot
//	Build ──► Set ── Serve ══stream══► Store.Fetch ──► Store ──► Materialize ──► working directory
//	                                                                               │
//	Results ◄════════stream══════ Serve ◄── Set ◄────────── Collect ◄──────────────┘
//
// # What a file set is
//
// A set has a [Name]: the BLAKE3 digest of its root manifest, which stands for
// its content, and the digest of its files' modification times, which are a blob
// of their own. So the same content has the same name whatever its times are.
//
//	root manifest ── lists ──► files                       up to some 10,000 entries
//	root manifest ── lists ──► manifests ── list ──► files    some millions
//	times         ── lists ──► times of each manifest
//
// A [wire.Manifest] has at most 16 MiB. Entries are in the order of a walk, see
// [wire.ComparePaths], so that sets are made, checked, fetched and written one
// manifest after the other: nobody holds a long list in memory. Manifests end at
// names that say so, and a set that changed in one place has the others in
// common with what it was.
//
//   - A name is bytes, of any encoding. Home may not be able to hold it: then
//     [Results] changes it there, and says so.
//   - A file is a list of chunks of 64 KiB to 16 MiB, each with its digest. Zeros are
//     holes: they are not sent, and take no room where they arrive. Where the file
//     system tells of holes they are not read either.
//   - Among many inputs, small neighbours share a chunk of some 32 KiB: see [BuildOptions].Group.
//   - A link that stays in the set is relative. Among inputs, others lead to the
//     absolute place that they lead to here. Among results they are not made, but
//     listed.
//   - Files that are hard links to each other arrive as hard links.
//   - The inputs that a program removed are listed in a result file, see [ChangesName].
//   - What a worker left and cannot travel is listed in the set, with a
//     [wire.Absence], so that home knows of it.
//
// How content lies on a host, and outlives a pilot there, is in package store.
// Package digests spares home the reading of files that have not changed.
// Pilots pass large sets on to each other: see packages peers and swarm.
// Files that travel while their program runs are in packages watch and versions.
// What a worker prints travels differently: see package spool.
//
// The package knows no network and no scheduling: it speaks over a [Stream]
// that its caller opened, to a peer that its caller authenticated. Every path
// that came from elsewhere is used through an [os.Root].
package staging
