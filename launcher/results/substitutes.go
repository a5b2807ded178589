package results

import (
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Limits on the substitutes of one job that are named in warnings and in report.json.
const (
	maxSubstituteWarnings = 20
	maxSubstituteReports  = 10_000
)

// Substitutes reports the result files that this machine's file system cannot represent. It is safe for
// concurrent use.
type Substitutes struct {
	events *record.Emitter

	mu       sync.Mutex
	warnings int
	listed   []record.FileReport
	more     int
}

// Warn warns of a substitute, and adds it to the report.
func (s *Substitutes) Warn(one tree.Substitute) {
	s.Add(one)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings++
	text := record.DescribeSubstitute(one)
	switch {
	case s.warnings == maxSubstituteWarnings+1:
		text = hint.Add("more results are stored under other names, or as copies", "see report.json, or the file "+tree.ListName+" in each directory")
	case s.warnings > maxSubstituteWarnings:
		return
	}
	s.events.Emit(record.Warned{Text: text, Code: record.WarnSubstitute})
}

// WarnIn calls Warn with the substitutes in a slash-separated subdirectory of the output directory.
func (s *Substitutes) WarnIn(dir string, list []tree.Substitute) {
	for _, one := range list {
		one.Path = dir + "/" + one.Path
		one.Name = dir + "/" + one.Name
		s.Warn(one)
	}
}

// Add adds a substitute to the report.
func (s *Substitutes) Add(one tree.Substitute) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.listed) == maxSubstituteReports {
		s.more++
		return
	}
	s.listed = append(s.listed, record.ReportSubstitute(one))
}

func (s *Substitutes) report(r *record.Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Substitutes = s.listed
	r.MoreSubstitutes = s.more
}
