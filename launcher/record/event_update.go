package record

// RunUpdated reports one change that the user has made to a running run or session, with "zorilla update".
type RunUpdated struct {
	Change Change `json:"change"`          // the kind of change
	Site   string `json:"site,omitempty"`  // the site that the change concerns
	Count  int    `json:"count,omitempty"` // the new number of tasks that may run at once, or of the site's pilots
	Cores  int    `json:"cores,omitempty"` // the cores of each of those pilots, if zorilla has chosen them
}

// EventType implements [EventData].
func (RunUpdated) EventType() string { return "run_updated" }

// A Change is the kind of a [RunUpdated] event.
type Change string

// The kinds of change.
const (
	ChangeJobs     Change = "jobs"
	ChangeAddSite  Change = "add_site"
	ChangeDropSite Change = "drop_site"
	ChangePilots   Change = "pilots"
)
