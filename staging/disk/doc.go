// Package disk knows how to use a directory on a machine that is not ours.
//
// [Remove] is the one way in which this project removes a directory with what is
// in it. Programs mount things in their directories: an archive, a container's
// volume, the home of another machine. What is mounted in a directory does not
// belong to it. So a removal unmounts it, or leaves it as it is and says so;
// it never goes in. Symbolic links are removed, not followed.
package disk
