package sim

import (
	"embed"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Scenario is a scripted simulation. It describes where the nodes are, which jobs run, which faults happen
// when, and what the expected outcome is.
//
//	site   NAME [hubs N] [reach CLASS] [behind SITE] [lan TIME] [home TIME]
//	pilots SITE COUNT [slots N] [reach CLASS]
//	grid   NODES                        generated sites of about 25 nodes, instead of site lines
//	wan    SITE SITE TIME               round-trip time between two sites
//	seed   N
//	clocks exact|skewed                 skewed by default
//	noise  PERCENT                      messages lost; as many are duplicated, three times as many delayed
//	job    NAME workers N [min N] [runs TIME] [at TIME] [lease TIME] [gang-wait TIME] [retries N] [on-failure POLICY] [bare]
//	                                    bare: the job has no files to fetch
//	at TIME kill PLACE [machine]        the node's process dies, or its whole machine
//	at TIME boot PLACE
//	at TIME cut PLACE|SITE for TIME     all traffic is blocked
//	at TIME apart SITE,... for TIME     these sites cannot reach the others
//	at TIME slow PLACE for TIME         everything is delayed by up to two seconds
//	at TIME starve PLACE TIME for TIME  repeated pauses, each of up to the given time
//	at TIME break PLACE                 the oldest connection breaks and loses its messages in flight
//	at TIME noise PERCENT
//	at TIME cancel JOB
//	end    TIME                         after this, the jobs must end, and then the session is closed
//	expect job NAME OUTCOME [within TIME]
//	expect lost JOB COUNT               number of lost attempts
//	expect seen within TIME             every worker on a killed node is reported lost
//	expect replaced within TIME         every such worker has a running replacement
//	expect deaths COUNT                 reports of the death of a node that had not left
//
// A PLACE is launcher, SITE.hub0, SITE.3, SITE.0-10, SITE.* (the site's pilots), SITE.hubs or * (all
// pilots). A # begins a comment. Times use Go syntax, such as 1m30s. Event times count from the start of
// the simulation.
type Scenario struct {
	name   string
	world  worldConfig
	grid   int
	jobs   []plannedJob
	events []plannedEvent
	end    mono.Instant
	expect []expectation
	calm   bool
}

type plannedJob struct {
	name string
	line int
	spec job.Spec
	runs time.Duration
	at   time.Duration
}

// plannedEvent is a scripted event that affects some places or the whole simulation.
type plannedEvent struct {
	line     int
	at       mono.Instant
	what     string
	place    string // name of a place, site or job
	machine  bool
	most     time.Duration // longest pause of a starve event
	duration time.Duration
	noise    float64
}

// expectation is one expect line of a scenario.
type expectation struct {
	line   int
	text   string
	what   string // job, lost, seen, replaced or deaths
	job    string
	word   string // expected outcome of the job
	count  int
	within time.Duration // 0 means no time limit
}

//go:embed scenarios/*.txt
var scenarios embed.FS

// Scenarios returns the names of the scenarios that are built in.
func Scenarios() []string {
	list, err := scenarios.ReadDir("scenarios")
	if err != nil {
		return nil // unreachable: the directory is embedded
	}
	var names []string
	for _, f := range list {
		names = append(names, strings.TrimSuffix(f.Name(), ".txt"))
	}
	return names
}

// BuiltIn returns the text of the named built-in scenario, and reports whether it exists.
func BuiltIn(name string) (text string, ok bool) {
	if !slices.Contains(Scenarios(), name) {
		return "", false
	}
	b, err := scenarios.ReadFile("scenarios/" + name + ".txt")
	return string(b), err == nil
}

// ParseScenario reads a scenario. Errors name the file and the line.
func ParseScenario(file, text string) (*Scenario, error) {
	p := parser{file: file, s: &Scenario{name: strings.TrimSuffix(file[strings.LastIndexByte(file, '/')+1:], ".txt"),
		world: worldConfig{Seed: 1, Skew: true, ReliableTransfers: true}, calm: true}}
	for i, line := range strings.Split(text, "\n") {
		p.line = i + 1
		line, _, _ = strings.Cut(line, "#")
		p.tokens = strings.Fields(line)
		if len(p.tokens) > 0 {
			if err := p.statement(strings.Join(p.tokens, " ")); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", file, p.line, err)
			}
		}
	}
	if err := p.finish(); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p.s, nil
}

// Override replaces the scenario's seed.
func (s *Scenario) Override(seed uint64) { s.world.Seed = seed }

// Seed returns the seed.
func (s *Scenario) Seed() uint64 { return s.world.Seed }

func (s *Scenario) job(name string) int {
	return slices.IndexFunc(s.jobs, func(j plannedJob) bool { return j.name == name })
}
