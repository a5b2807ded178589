// Package disk has the file operations that need care on a shared machine, or that differ between
// operating systems:
//
//   - Removal. [Remove] is the only way in which this module removes a directory tree. A program
//     may have mounted something in its directory, such as an archive or a remote home directory.
//     Remove unmounts it or reports it, but never enters it. It does not follow symbolic links.
//   - Trees that a job or an image controls, and may change at any time: [OpenRoot], [OpenDir], [FS], [Mover] and
//     [RemoveBelow] open, read, move and remove files through an [os.Root]. None of them blocks on a named pipe.
//   - Private directories in places such as /tmp: [OwnDir], [SafeDir] and [CheckParent].
//   - Protection from the cleaners of such places: [Shield] and [Freshen].
//   - Files that are created on behalf of another process: [Umask].
//   - Durable writes: [WriteFile] and [SyncTrees].
//   - Files that another program has open, which Windows does not replace: [IsInUse] and [RetryInUse].
//   - Sparse files and shared blocks: [CopySparse], [WriteSparse] and [ShareBlocks].
//   - Many small files with few system calls: [DirCache] and [SmallReader].
//   - Free space, and errors of a full disk: [Free] and [ErrFull].
//
// File locks are in package gat/x/filelock, because the backends need them too.
package disk
