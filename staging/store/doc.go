// Package store keeps the content of files on a host, once for all workers of a pilot.
//
// Content arrives as blobs that are named by their digests: chunks of files, and manifests. A [Store]
// verifies each before anybody can read it, and puts it into a segment, which is one file on the disk:
//
//   - A large file is a segment by itself, whole, with its holes. A worker's copy shares its blocks where
//     the file system can do that. Its chunks can be served while others are still missing.
//   - Small files and manifests lie one behind the other in a pack: making a file costs more than
//     writing them.
//
// A store belongs to one process and goes with it. What is to outlive the process goes into a [Cache], which
// all pilots of a user on the host may use at once, without locks:
//
//	a pilot's Store ── Keep: hard links ──► Cache ── hard links ──► a later pilot's Store
//
// The one rule: a segment in a cache never changes, and is not trusted. Whoever takes a blob from there verifies
// it again. So nothing is synced to the disk, a crash costs a second transfer at most, and anybody may
// remove any file of a cache at any time.
//
// The package knows no network and no sets of files: package staging fetches what is missing here.
package store
