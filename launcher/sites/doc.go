// Package sites reads the sites file. The file lists the sites, how to log in to each, the size of
// their pilots, and custom queueing systems. An error in the file is reported with its line and a hint.
//
// A [Site] holds only what the file says. A [PilotRequest] holds the pilots that a session requests
// there for a particular job, and [CapacityOf] computes how many workers fit on them.
//
// This package checks which keys are valid for a site's backend. All other decisions that depend on the
// kind of a site belong to package provision.
package sites
