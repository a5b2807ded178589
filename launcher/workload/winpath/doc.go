// Package winpath converts the paths in a command from Windows to the form that Linux understands.
//
// There are two kinds of path. A local path is in the syntax of this machine, and is handled with package filepath. A
// path in a project or at a site has slashes, and is handled with package path. A [Converter] is the one place at which
// a user's text changes from the first kind to the second. Its results have slashes, and the case of the names on disk.
// Windows accepts that form too, so later steps can still find the files.
//
// A backslash in an argument need not be a separator: it may belong to a regular expression, or to a format for
// printf. The converter therefore looks at the files, and reaches one of four verdicts:
//
//	data\a.fq     the file exists, so this is a path
//	data\new.txt  probably a path; it is converted, and listed in [Converter.Guesses]
//	data\n        doubtful; it is unchanged, and listed in [Converter.Doubts]
//	\d+\.txt      not a path; it is unchanged
//
// The package does no I/O, and behaves in the same way on every system.
package winpath
