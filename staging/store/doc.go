// Package store keeps the content of files on a host, once for all its pilots and workers.
//
// Content arrives as blobs that are named by their digests: chunks of files, and manifests. A [Store]
// verifies each before anybody can read it, and puts it into a segment, which is one file on the disk:
//
//   - A large file is a segment by itself, whole, with its holes. A worker's copy shares its blocks where
//     the file system can do that. Its chunks can be served while others are still missing.
//   - Small files and manifests lie one behind the other in a pack: making a file costs more than
//     writing them.
//
// A store belongs to one process and goes with it, but its segments have further names:
//
//	a pilot's Store ◄── hard links ──► Common ◄── hard links ──► other pilots' Stores
//	                ── Keep: links ──► Cache ──── hard links ──► a Store of a later run
//
// [Store.Common] is the session's directory, so all pilots of a host have the same, and those of all hosts
// if scratch is a shared file system. One of them fetches a set while the others wait. If it is killed, the
// next one fetches the rest. A [Cache] outlives the session, and needs no locks.
//
// The one rule: what another process has written is not trusted. Whoever takes a blob from there verifies
// it again. So nothing is synced to the disk, and anybody may remove any file of a cache at any time.
//
// The package knows no network and no sets of files: package staging fetches what is missing here.
package store
