package record

// Usage compares the CPU time and memory that finished tasks or workers used with the amounts that were
// reserved for them.
type Usage struct {
	Count       int     `json:"count"`                 // number of tasks or workers that were measured
	CPU         float64 `json:"cpu_s"`                 // their total CPU time in seconds
	CoreSeconds float64 `json:"core_s"`                // their total run time, multiplied by the cores reserved for each
	PeakMemory  int64   `json:"peak_memory,omitempty"` // largest peak memory use of any one of them in bytes
	Memory      int64   `json:"memory,omitempty"`      // memory requested for each in bytes; 0 if none was requested
}

// Advice is a sentence about the efficiency of a run.
type Advice struct {
	Text     string `json:"text"`
	Wasteful bool   `json:"wasteful,omitempty"` // a different request would save a large share of the resources
}

// Advice returns a sentence about the run's memory use and one about its CPU use, if they were measured.
func (s Status) Advice() []Advice { return nil }
