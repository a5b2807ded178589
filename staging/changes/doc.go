// Package changes finds the files that a program has created, modified or removed in a directory.
//
// A [Baseline] records the directory before the program starts. A [Tracker] later compares the directory
// with it. The comparison is always the same, and only the choice of the entries to compare differs:
//
//	source of the entries      cost depends on      used for
//	all entries                the whole tree       any directory
//	a [Watch] (inotify)        the changes          a directory in which many programs run
//	overlayfs's upper layer    the changes          inputs that several workers share
//
// Files are compared by their [Stamp]. A stamp cannot show a write in the clock tick in which it was taken, and
// the tick of some file systems, such as Lustre, is a whole second. For such recent files a baseline also
// records a digest of the content. Git's index has the same problem and a similar solution; see its
// Documentation/technical/racy-git.
//
// The directory may be controlled by a hostile program. All files are accessed through an [os.Root], and no
// walk follows a symbolic link.
package changes
