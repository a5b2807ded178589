package record

// FilesSent reports the progress of transferring a job's inputs and packages.
type FilesSent struct {
	Size  int64       `json:"size"`  // size of one copy of the inputs and packages in bytes
	Links []LinkBytes `json:"links"` // the data transferred so far, for each pair of source and destination

	// The following fields are set while pilots are fetching.
	Waiting int   `json:"waiting,omitempty"` // number of pilots that are still downloading
	Missing int64 `json:"missing,omitempty"` // bytes that the pilot furthest behind has yet to download
	Rate    int64 `json:"rate,omitempty"`    // that pilot's download rate in bytes per second
}

// EventType implements [EventData].
func (FilesSent) EventType() string { return "files" }

// LinkBytes counts the bytes of a job's files that a site has received from the launcher, from another
// site, or from its own pilots.
type LinkBytes struct {
	From   string  `json:"from"`   // the sending site; empty for this machine
	To     string  `json:"to"`     // the receiving site
	Bytes  int64   `json:"bytes"`  // bytes transferred, after any compression
	Copies float64 `json:"copies"` // the same amount as a number of copies of the files, measured before compression
}
