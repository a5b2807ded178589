package record

// A Step is a slow step of a run that is in progress, such as a transfer.
type Step struct {
	Name  string `json:"name"`
	Site  string `json:"site,omitempty"`  // the site that the step is for, if any
	Done  int64  `json:"done"`            // bytes processed so far
	Total int64  `json:"total,omitempty"` // total bytes; 0 if unknown
	Rate  int64  `json:"rate,omitempty"`  // recent rate in bytes per second; 0 if unknown
}
