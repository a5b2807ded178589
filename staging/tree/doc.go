// Package tree writes the entries of manifests to a directory. Inputs, results, checkpoints and
// live files are all created by its [Writer]. They differ only in their [Policy] and in the source
// of their content.
//
// Manifests come from other machines and are not trusted. With any policy, a Writer guarantees:
//
//   - It writes nothing outside its [os.Root], and nothing through a symbolic link.
//   - It always creates a new file, so it never changes a file through another hard link. The one
//     exception is [Writer.Append].
//   - It sets no setuid, setgid or sticky bit from a manifest.
//   - It removes a file that [Writer.Write] or [Writer.WriteBytes] could not complete.
//
// The caller writes one manifest after the other:
//
//	for each entry, in order:             Add     creates directories at once
//	for each regular file, concurrently:  Write, WriteBytes, Adopt, or Allocate, WriteAt and Complete
//	after each manifest:                  Flush   creates links, sets the times of directories
//	after the last manifest:              Finish
//
// The caller drives the writer because content arrives in different ways: a pilot copies inputs
// from its store, while the launcher writes the chunks of results in the order in which they arrive.
//
// The file system of a laptop may ignore case, forbid names, or have no links. With [ResultPolicy], a Writer finds
// that out by trying, and stores a [Substitute] for each entry that does not fit. It lists the substitutes of
// a directory in the file [ListName], from which [Lists] recovers the originals.
//
// The package does not sync files and does not limit their total size. Callers do that for a
// whole set, with [disk.SyncTrees] and the limits of package staging.
package tree
