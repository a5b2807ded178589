package record

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Usage compares the CPU time and memory that finished tasks or workers used with the amounts that were
// reserved for them. It includes those that failed, and each retry of a task. It is empty for a job with [RunStarted].Once.
type Usage struct {
	Count       int     `json:"count"`                 // number of tasks or workers that were measured
	CPU         float64 `json:"cpu_s"`                 // their total CPU time in seconds
	CoreSeconds float64 `json:"core_s"`                // their total run time, multiplied by the cores reserved for each
	PeakMemory  int64   `json:"peak_memory,omitempty"` // largest peak memory use of any one of them in bytes
	Memory      int64   `json:"memory,omitempty"`      // memory requested for each in bytes; 0 if none was requested

	Cores     int     `json:"cores,omitempty"`      // cores reserved for each; 1 if none were requested
	PeakCores float64 `json:"peak_cores,omitempty"` // largest ratio of CPU time to run time of any one of them
	Killed    int     `json:"killed,omitempty"`     // how many were ended by SIGKILL before their time limit, which usually means a lack of memory
}

// exitKilled is the exit status for SIGKILL.
const exitKilled = 128 + 9

// UsageBySite holds the usage of some tasks at each site.
type UsageBySite map[string]Usage

// Add adds a task that has ended at a site, as if it had had the request of run.
func (u UsageBySite) Add(run *RunStarted, site string, t TaskEnded) {
	sum := u[site]
	sum.add(run.usage(t))
	u[site] = sum
}

// AddUsage adds the usage of further tasks to the run's, and to that of its sites.
func (s *Status) AddUsage(more UsageBySite) {
	known := s.Sites
	for _, site := range slices.Sorted(maps.Keys(more)) {
		i := slices.IndexFunc(known, func(other SiteStatus) bool { return other.Site == site })
		if i < 0 {
			i = len(s.Sites)
			s.Sites = append(s.Sites, SiteStatus{SiteChanged: SiteChanged{Site: site}})
		}
		s.Sites[i].Usage.add(more[site])
		s.Sites[i].Usage.round()
		s.Usage.add(more[site])
	}
	s.Usage.round()
}

// usage returns the Usage of one task or worker of the run, which is empty if it was not measured.
func (r *RunStarted) usage(t TaskEnded) Usage {
	if t.CPU <= 0 || t.Seconds <= 0 {
		return Usage{}
	}
	cores := max(r.Cores, 1)
	u := Usage{
		Count:       1,
		CPU:         t.CPU,
		CoreSeconds: t.Seconds * float64(cores),
		PeakMemory:  t.Memory,
		Memory:      r.Memory,
		Cores:       cores,
		PeakCores:   t.CPU / t.Seconds,
	}
	if t.Exit == exitKilled && t.Code != wire.ReasonOverTime && !t.Stopped() {
		u.Killed = 1
	}
	return u
}

func (u *Usage) add(v Usage) {
	u.Count += v.Count
	u.CPU += v.CPU
	u.CoreSeconds += v.CoreSeconds
	u.PeakMemory = max(u.PeakMemory, v.PeakMemory)
	u.Memory = max(u.Memory, v.Memory)
	u.Cores = max(u.Cores, v.Cores)
	u.PeakCores = max(u.PeakCores, v.PeakCores)
	u.Killed += v.Killed
}

// round removes the rounding errors of the sums, whose terms have four decimals.
func (u *Usage) round() {
	u.CPU = math.Round(u.CPU*1e4) / 1e4
	u.CoreSeconds = math.Round(u.CoreSeconds*1e4) / 1e4
	u.PeakCores = math.Round(u.PeakCores*100) / 100
}

// Advice is a sentence about the CPU time or the memory that a run has used.
type Advice struct {
	Text     string `json:"text"`
	Wasteful bool   `json:"wasteful,omitempty"` // a different request would save a large share of the resources
}

// Rules for advice.
const (
	memoryMargin     = 1.5   // the advised memory is at least this multiple of the peak, which is only sampled
	minAdvisedMemory = 100e6 // bytes
	coreTolerance    = 0.1   // use of this fraction of a core does not need another core
	idleShare        = 0.05  // use of less than this fraction of a single core is reported
	overloadFactor   = 1.5   // use of this multiple of the reserved cores is reported
	minMeanSeconds   = 1     // shorter tasks are sampled too rarely for advice

	// A request is wasteful if it is wasteFactor times the advised one, and the run took wasteSeconds in all.
	// A memory request must also be wasteMemory bytes too large.
	wasteFactor  = 4
	wasteSeconds = 60
	wasteMemory  = 1e9

	idleSeconds = 600 // a run that took less in all is not reported for its idle cores
)

// Advice returns a sentence about the run's memory use and one about its CPU use, if they were measured.
// The sentences suggest a smaller request only if the measurements are typical of the whole job.
func (s Status) Advice() []Advice {
	u := s.Usage
	if u.Count == 0 || u.CoreSeconds <= 0 {
		return nil
	}
	noun := "worker"
	if s.Sweep != nil {
		noun = "task"
	}
	subject := noun + "s"
	if u.Count == 1 {
		subject = "the " + noun
	}
	if s.Outcome == "" {
		subject = "so far, " + subject
	}
	var list []Advice
	if u.PeakMemory > 0 {
		list = append(list, u.memoryAdvice(subject, noun, s.isTypical()))
	}
	return append(list, u.cpuAdvice(subject, s.isTypical()))
}

// isTypical reports whether the measured tasks or workers are representative of the job. Those that failed may have
// stopped early, and those that were not measured may need more.
func (s Status) isTypical() bool {
	total := s.Workers
	done := s.Done
	failed := s.Failed
	if s.Sweep != nil {
		total = s.Sweep.Tasks
		done = s.Sweep.Done
		failed = s.Sweep.Failed
	}
	u := s.Usage
	ended := done + failed
	switch {
	case u.Killed > 0, u.seconds() < minMeanSeconds*float64(u.Count):
		return false
	case failed > ended/10, ended-u.Count > ended/10:
		return false
	}
	return s.Outcome == "" || ended >= total
}

// seconds returns the total run time.
func (u Usage) seconds() float64 { return u.CoreSeconds / float64(max(u.Cores, 1)) }

func (u Usage) memoryAdvice(subject, noun string, typical bool) Advice {
	text := fmt.Sprintf("%s used at most %s", subject, bytesize.Format(u.PeakMemory))
	if u.Memory > 0 {
		text += " of " + bytesize.FormatPrecise(u.Memory)
	} else {
		text += " of memory"
	}

	advised := roundUp(int64(max(float64(u.PeakMemory)*memoryMargin, minAdvisedMemory)))
	flag := "--memory " + strings.ReplaceAll(bytesize.FormatPrecise(advised), " ", "")
	factor := u.Memory / advised

	switch {
	case u.Killed > 0:
		text += fmt.Sprintf("; %d %s got SIGKILL, perhaps for lack of memory", u.Killed, format.Plural(u.Killed, noun))
	case !typical: // these measurements support no advice
	case u.Memory == 0:
		text += fmt.Sprintf("; %s would reserve enough for each", flag)
	case factor >= 2:
		return Advice{
			Text:     fmt.Sprintf("%s; %s would fit %d times as many", text, flag, factor),
			Wasteful: factor >= wasteFactor && u.Memory-advised >= wasteMemory && u.seconds() >= wasteSeconds,
		}
	}
	return Advice{Text: text}
}

// roundUp rounds n up to one significant digit.
func roundUp(n int64) int64 {
	unit := int64(1)
	for n/unit >= 10 {
		unit *= 10
	}
	return (n + unit - 1) / unit * unit
}

func (u Usage) cpuAdvice(subject string, typical bool) Advice {
	cores := max(u.Cores, 1)
	mean := u.CPU / u.seconds()
	text := fmt.Sprintf("%s used %.2f of %d %s on average", subject, mean, cores, format.Plural(cores, "core"))
	busiest := coresFor(u.PeakCores)
	switch factor := cores / busiest; {
	case !typical: // these measurements support no advice
	case mean >= overloadFactor*float64(cores):
		text = fmt.Sprintf("%s used %.2f cores on average, but requested %d; --cores %d would reserve them", subject, mean, cores, coresFor(mean))
	case factor >= 2:
		return Advice{
			Text:     fmt.Sprintf("%s; --cores %d would fit %d times as many", text, busiest, factor),
			Wasteful: factor >= wasteFactor && u.seconds() >= wasteSeconds,
		}
	case cores == 1 && mean < idleShare && u.seconds() >= idleSeconds:
		return Advice{Text: text + ", and waited for the rest of the time", Wasteful: true}
	}
	return Advice{Text: text}
}

// coresFor returns the number of cores to request for a ratio of CPU time to run time.
func coresFor(ratio float64) int {
	return int(min(max(math.Ceil(ratio-coreTolerance), 1), math.MaxInt32))
}
