// Package install installs the packages of a job on a host: once, for all workers there.
//
// Home sends artefacts (wheels, archives, the installer itself) and a [Recipe]: the commands
// that make a tree of them, and the variables by which a program finds what is in it. This
// package knows no language and no installer; it sees to the place:
//
//	DIR/NAME.lock     held by who uses the tree, alone by who makes it
//	DIR/NAME/tree     what the commands have made, read-only afterwards
//	DIR/NAME/ready    says that it is whole, and what workers get of it
//
// A tree is made at its final path, for programs in it hold that path. One that was not
// finished is removed by the next who comes. A [Store] that outlives its session has a bound:
// the trees that nobody has used for longest go first.
//
// The package starts no process: its caller does, and bounds it.
package install
