// Package store holds the content of files on a host: the inputs and results of jobs, and the
// snapshots of running programs.
//
// Content comes as blobs that are named by their digests: chunks of files, and manifests. A [Store]
// puts each blob into a segment, which is one file on the disk. There are three kinds:
//
//   - A large file of a job is a segment, with its holes. A worker's copy shares its blocks if the
//     file system supports that. Its chunks can be served while others are still missing.
//   - The small files and manifests of a job are appended to a pack, because creating a file costs
//     more than writing a small one.
//   - A chunk of a snapshot is a segment by itself. Successive snapshots share most chunks, and the
//     space of the others must be freed as soon as the old snapshot is released.
//
// Segments are reference counted. Each job and each snapshot has a set of references, a [Refs].
//
// A store belongs to one process and is removed with it, but the segments of jobs have more names:
//
//	a pilot's Store ◄── hard links ──► Common ◄── hard links ──► other pilots' Stores
//	                ─── AddToCache ──► Cache ──── hard links ──► a Store of a later run
//
// [Store.Common] is the session directory. All pilots of a host share it, and so do the pilots of
// all hosts if it is on a shared file system. One pilot fetches a file set while the others wait. If that
// pilot is killed, the next one fetches the rest. A [Cache] outlives the session and needs no locks.
//
// The store verifies every blob that another process has written. It therefore never syncs to the
// disk, and anyone may remove any file of a cache at any time.
//
// The package does not use the network and does not read manifests: package staging does both.
package store
