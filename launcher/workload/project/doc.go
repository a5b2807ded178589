// Package project decides which files of this machine go along with a command: the
// directory that it is run from, and what its words name elsewhere.
//
// The one rule: a path in the command means the same at the worker. A relative one does
// because workers start in their copy of the same directory; any other is replaced by the
// one that the file has there, see [Project.Word].
//
// A file outside the project is sent to outside/ in the worker's directory, followed by its whole
// absolute path. So it keeps the names of its directories, and its neighbours stay its neighbours.
//
// The target of a symbolic link is sent with the link, also if it is ignored or outside the project.
// Secrets, files of the system and very large directories are not; package staging reports these links.
// [Project.Left] names the files that stay here though the program may read them.
//
// [New] finds the directory, [Project.Word] takes the words of the command, one after
// another, and [Project.Scan] then looks at the files. Package staging reads
// their content.
package project
