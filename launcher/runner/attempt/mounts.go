package attempt

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// mountKinds describes the mounts that can change a program's behaviour.
var mountKinds = []struct {
	kind        wire.Mounts
	consequence string
	cause       string
	advice      string
	setting     string // the site's KEY=VALUE that completes the advice, if any
}{
	{
		kind: wire.MountOverlayfs,
		consequence: "workers share the inputs through an overlayfs mount, " +
			"where a program cannot rename an input directory, rename files from elsewhere, or use setuid programs",
		cause:   "overlayfs",
		advice:  "to give each worker its own copy of the inputs, add",
		setting: "overlayfs=never",
	},
	{
		kind: wire.MountData,
		consequence: "the data at a site is mounted read-only, " +
			"so a program cannot create or change files in it, use setuid programs, or see the owners of other users' files",
		cause:   "the mount that protects the site's data",
		advice:  "to run without it, and let the program change the data, add",
		setting: "protect_data=false",
	},
	{
		kind:        wire.MountIsolatedData,
		consequence: "the data at a site is mounted read-only in the sandbox or image, so a program cannot create or change files in it",
		cause:       "the mount that protects the site's data",
		advice:      "to let the program change the data, use --site SITE --bind /PATH instead of SITE:/PATH",
	},
}

// Mounts reports the mounts that the programs of a run have had. A program may ignore an error that a mount causes, or
// report it in any words, so nothing here depends on its output. Mounts is safe for concurrent use.
type Mounts struct {
	emit func(record.EventData)

	mu     sync.Mutex
	sites  map[wire.Mounts]map[string]bool // the sites that have used each kind
	failed bool                            // some program has failed
}

// NewMounts returns a Mounts that passes its events to emit.
func NewMounts(emit func(record.EventData)) *Mounts {
	return &Mounts{emit: emit, sites: make(map[wire.Mounts]map[string]bool)}
}

// Add records the end of an attempt, and emits a note for each kind of mount that is new to the run.
func (m *Mounts) Add(site string, used wire.Mounts, exit wire.Exit) {
	if site == "" || wire.IsGuest(site) { // a guest makes no such mounts
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed = m.failed || (exit.Reason == wire.ExitProgram && !exit.OK())
	for _, k := range mountKinds {
		if used&k.kind == 0 {
			continue
		}
		if m.sites[k.kind] == nil {
			m.sites[k.kind] = make(map[string]bool)
			m.emit(record.Noted{Text: k.consequence})
		}
		m.sites[k.kind][site] = true
	}
}

// AddTasks calls [Mounts.Add] for each task.
func (m *Mounts) AddTasks(site string, ended []wire.TaskEnd) {
	for i := range ended {
		m.Add(site, ended[i].Mounts, ended[i].Exit)
	}
}

// Advise warns how to turn each mount off, if a program has failed or the run's exit status is that of a failure.
func (m *Mounts) Advise(status int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	runFailed := status != 0 && status != record.ExitInterrupted
	if !m.failed && !runFailed {
		return
	}

	for _, k := range mountKinds {
		sites := m.sites[k.kind]
		if len(sites) == 0 {
			continue
		}

		advice := []string{k.advice}
		if k.setting != "" {
			for _, site := range slices.Sorted(maps.Keys(sites)) {
				advice = append(advice, "--set "+site+"."+k.setting)
			}
		}
		m.emit(record.Warned{Text: k.cause + " may have caused a failure", Hints: []string{strings.Join(advice, " ")}})
	}
}
