// Package install installs the packages of a job on a host, once for all workers there.
//
// The launcher sends artifacts (wheels, archives, the installer itself) and a [Recipe]. The recipe
// has the commands that build a tree from the artifacts, and the variables with which a program
// finds the tree. This package knows no language or installer. It manages the directories:
//
//	DIR/NAME.lock     shared lock while in use, exclusive lock while installing
//	DIR/NAME/tree     the output of the commands; read-only afterwards, unless it is an image
//	DIR/NAME/ready    marks the tree as complete, and has its list of packages and the variables and links for workers
//
// A tree is built at its final path, because installed programs contain that path. The next user of
// an unfinished tree removes it. A [Store] that outlives its session has a size limit, and evicts
// the least recently used trees.
//
// The package starts no process. The caller runs the commands and limits their time.
package install
