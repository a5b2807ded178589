// Package project decides which local files are sent with a command: the directory that the command runs
// in, and the files elsewhere that its arguments name.
//
// A path in the command must refer to the same file on a worker as on the user's machine. Relative paths
// do, because workers start in their copy of the same directory. Any other path is replaced by the file's
// path on the worker. See [Args.Add]. A path that does not exist here is left to a host that has it.
//
// A file outside the project is sent to outside/ in the worker's directory, followed by its whole absolute
// path. This preserves its directory names, and files in one directory remain together.
//
// The target of a symbolic link is sent with the link, even if it is ignored or outside the project.
// Secrets, system files and very large directories are not sent, and package staging reports links to
// them. [Contents.Omitted] lists the files that are not sent although the program may read them.
//
// The results of earlier runs are inputs too. A [PlacedList] lists the files that "--out ." has placed, which are sent
// unless .zorillaignore excludes them. An output directory is sent if it is named, or if it is small and has no code.
//
// Ignored files and earlier results are also sent if the started program reads them; see [Project.Needs] and
// [Contents.Added]. [Project.CheckInputs] refuses a program if that is not possible.
//
// A jar is sent with the jars and class directories that its manifest names, and a start script with its jars.
//
// Only the user's command line selects one of the user's [Secrets]. Directories are sent without them, and text that was
// read from a file, such as a cell of a sheet or a job script, never selects one. [Project.CheckSecrets] refuses a
// program that would miss one. A job that stays on this machine gets them.
//
// A project that runs in a sandbox is not trusted. A file from outside its [Boundary] is then selected only if the user
// has typed its path. Text from a site is never looked up.
//
// Call [New] to find the directory, [Args.AddTyped] for each argument of the command, and then
// [Project.Scan] to list the files. Package staging reads their content.
//
// # Parts
//
// A [Project] connects these types. Each uses only the ones above it.
//
//   - [Location] gives the root and the start directory.
//   - inspector answers questions about local files, and gitRunner about repositories.
//   - [Selection] records the chosen files and their paths on a worker.
//   - [Args] finds the paths in arguments, selects their files, and rewrites them.
//   - [Contents] is the list of files that a scan has found. Its [Sources] search the program's text.
//   - scanner produces the Contents, with one walker for each pass over the directories.
package project
