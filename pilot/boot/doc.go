// Package boot is what a launcher and an agent tell each other before there is a
// link between them, and after: the [Record] that an agent starts with, and what its
// last words and its exit status mean.
package boot
