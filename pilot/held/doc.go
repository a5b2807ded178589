// Package held defines how results wait at a site for the launcher. To hold a result is to have its record on a disk.
//
// # Format
//
// A session's directory, on a host's own disk or on a shared file system, has these entries:
//
//	kept-NAME/bundle-NAME  a [Record], which describes one bundle of results
//	kept-NAME/index        an [Index], which locates each chunk and manifest of the directory's bundles
//	kept-NAME/output-NAME  the part of a worker's stdout or stderr that the launcher has not acknowledged
//	kept-NAME/...          the files that the index names
//	claim-BYTES-kept-NAME  a [Claim], if the size of the session's directory is limited
//
// There are three writers, and one reader. A pilot holds each bundle that it makes, by renaming its files ([Original]).
// A hub holds copies of the bundles that the launcher has not taken within seconds, many in one directory. A pilot
// whose hub is gone or late writes such copies to the shared file system itself ([Copy]). A hub reads the records of all
// writers, and offers their bundles to the launcher. Package staging/replica holds checkpoints under the same names:
// a hub those that it receives, and a pilot those that its hub lacks while the launcher is away ([OwnDisk], [SharedDisk]).
//
// The version of the format is [stored.Results]. The shell scripts of the launcher know only the pattern of [Paths],
// and the name of [IsUnsendable].
//
// # Invariants
//
//  1. A record is written after everything that it names, and appears in one step. A directory without a record is
//     therefore garbage, and a process may be killed at any moment.
//  2. A record is written before any other node hears of its bundle from the writer. No process saves a result when it
//     exits. A pilot whose disk no later process can reach, as in a batch job, has no original and relies on its copies.
//  3. A record and its files never change. A copy is synced before its source learns of it. An original is not, since
//     that would slow short tasks down.
//  4. A record is deleted only if the launcher has synced the results or has no use for them, if a synced copy exists, or
//     if the user discards it. For an original, the copy at a hub counts only on an instance, and while that hub is
//     connected. A record's files are deleted after it.
//  5. A directory of a session is not removed while it has a record, unless all its records may be deleted.
//  6. A record names files only by relative paths, which cannot leave its directory. A hub serves those files and then
//     removes them, so a damaged record must not reach any other. Each chunk is verified by its digest.
//
// Several records may describe the same bundle. The launcher downloads one, and has all of them deleted.
package held
