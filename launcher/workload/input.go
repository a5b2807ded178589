package workload

// An Input is a file or directory that each worker gets.
type Input struct {
	Src string `json:"src"`           // local path
	Dst string `json:"dst,omitempty"` // path in the worker's directory; empty means the name of Src

	// ReadOnly lets all workers of a host read one copy.
	ReadOnly bool `json:"read_only,omitempty"`

	// An input that is not on this machine has a Dst and one of the following.

	// Site names the site on whose host Src is a path. Such an input is always read-only.
	Site string `json:"site,omitempty"`
	// SHA256 is the digest of the content of Src, which is a URL.
	SHA256 string `json:"sha256,omitempty"`
}

// Away reports whether the input is not on this machine.
func (in Input) Away() bool { return in.Site != "" || in.SHA256 != "" }
