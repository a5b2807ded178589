// Package packages gets a job's software, which package software has found, to the job's pilots.
//
// A [Server] prepares each layer for the platforms of the job's hosts, and offers it as a file set. [Lists] compares the
// packages that the pilots have installed with those of this machine. [Plan] and [Describe] only describe the layers.
package packages
