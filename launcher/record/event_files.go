package record

// FilesSent reports the progress of transferring a job's inputs and packages.
type FilesSent struct {
	Size  int64       `json:"size"` // size of one copy in bytes
	Links []LinkBytes `json:"links"`

	// The following fields are set while pilots are fetching.
	Waiting int   `json:"waiting,omitempty"` // pilots that still lack data
	Missing int64 `json:"missing,omitempty"` // bytes that the pilot furthest behind still lacks
	Rate    int64 `json:"rate,omitempty"`    // that pilot's download rate in bytes per second
}

// EventType implements [EventData].
func (FilesSent) EventType() string { return "files" }

// LinkBytes counts the bytes of a job's files that a site has received from the launcher, from another
// site, or from its own pilots.
type LinkBytes struct {
	From   string  `json:"from"` // empty for the launcher
	To     string  `json:"to"`
	Bytes  int64   `json:"bytes"`  // bytes transferred, after any compression
	Copies float64 `json:"copies"` // number of copies of the files, measured before compression
}
