package packages

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// maxSiteLists limits the distinct lists of one layer that are recorded for a site.
const maxSiteLists = 8

// slowInstallation is how long a site may install packages before Zorilla prints that it has not finished.
const slowInstallation = 20 * time.Second

// Lists records the lists of packages that a job's workers have, and warns of differences between them. It is safe for
// concurrent use.
type Lists struct {
	job    *workload.Job
	outDir string
	emit   func(record.EventData)

	reading sync.WaitGroup // waits for [Lists.ReportInPlace]

	mu     sync.Mutex
	layers map[*software.Layer]*layerLists
}

// layerLists holds the lists of one layer.
type layerLists struct {
	here func() inventory.List // reads the list of this machine, once

	asked    sync.Once
	complete bool // see [layerLists.isComplete]

	mu        sync.Mutex
	reference *reference                     // nil until the first list is recorded
	recorded  map[wire.Digest]inventory.List // the lists that an event has reported
	sites     map[string]*siteLists
}

// A reference is the list with which the other lists of a layer are compared.
type reference struct {
	name     string // see [record.PackageList].ComparedWith
	platform string
	list     inventory.List
}

// siteLists is the state of one layer at one site.
type siteLists struct {
	// turn is held while a pilot's report is handled. Pilots with the same list therefore send it only once,
	// and a slow pilot delays only its own site. It protects lists.
	turn  sync.Mutex
	lists []wire.Digest

	installed atomic.Bool // a pilot has finished the installation

	installing sync.Once // reports the start of the installation
	waiting    sync.Once // reports that a pilot waits for another installation
	emulated   sync.Once // warns that a pilot emulates virtual machines
	same       sync.Once // reports that workers load the same versions as this machine
}

// NewLists returns the lists of a job whose output directory is outDir.
func NewLists(job *workload.Job, outDir string, emit func(record.EventData)) *Lists {
	return &Lists{job: job, outDir: outDir, emit: emit, layers: make(map[*software.Layer]*layerLists)}
}

// at returns the state of a layer, and its state at a site.
func (lists *Lists) at(layer *software.Layer, site string) (*layerLists, *siteLists) {
	lists.mu.Lock()
	defer lists.mu.Unlock()

	l := lists.layers[layer]
	if l == nil {
		l = &layerLists{
			here:     sync.OnceValue(func() inventory.List { return inventory.Read(layer.Dirs...) }),
			recorded: make(map[wire.Digest]inventory.List),
			sites:    make(map[string]*siteLists),
		}
		lists.layers[layer] = l
	}

	if l.sites[site] == nil {
		l.sites[site] = new(siteLists)
	}
	return l, l.sites[site]
}

// ReportInPlace emits, in the background, the lists of the layers that workers on this machine use in place.
func (lists *Lists) ReportInPlace(list []*sites.Site) {
	lists.reading.Go(func() {
		for _, layer := range lists.job.Packages {
			for _, site := range list {
				used := layer.UsedAt(site.Name) && lists.job.AllowsSite(site.Name)
				if !used || !layer.InPlace() {
					continue
				}

				l, _ := lists.at(layer, site.Name)
				report := inventory.Report{Platform: software.LocalPlatform(), List: l.here().Digest()}
				lists.record(layer, site.Name, &report, l.here())
			}
		}
	})
}

// Wait waits until [Lists.ReportInPlace] has emitted its events.
func (lists *Lists) Wait() { lists.reading.Wait() }

// Installing reports, once for each site, that a pilot there has been offered the files of a layer. If the installation
// is slow, it also reports the wait, unless ctx has ended by then.
func (lists *Lists) Installing(ctx context.Context, site string, layer *software.Layer) {
	_, s := lists.at(layer, site)
	s.installing.Do(func() {
		lists.emit(stepEvent(layer, site, "installing"))
		timing.AfterFunc(ctx, slowInstallation, func() {
			if ctx.Err() == nil && !s.installed.Load() {
				lists.emit(record.Noted{Site: site, Text: "has not yet finished installing the " + layer.String()})
			}
		})
	})
}

// Receive records the list that a pilot of the site reports, and reports whether the list is new for the site. It asks
// the pilot for the list only if this machine does not have it.
func (lists *Lists) Receive(ctx context.Context, stream io.ReadWriteCloser, layer *software.Layer, site string, report *inventory.Report) (isNew bool, err error) {
	l, s := lists.at(layer, site)
	if !report.Waiting {
		s.installed.Store(true)
	}

	s.turn.Lock()
	defer s.turn.Unlock()

	switch {
	case report.Waiting:
		s.waiting.Do(func() {
			lists.emit(record.Noted{Site: site, Text: "waiting for another run or pilot to install the " + layer.String()})
		})
		return false, nil

	case report.Emulated != "":
		s.emulated.Do(func() { lists.emit(record.Warned{Site: site, Code: record.WarnEmulated, Text: report.Emulated}) })
		return false, nil

	case report.Complete:
		if report.List == l.here().Digest() && l.isComplete(ctx, lists.job.Interpreters) {
			s.same.Do(func() {
				lists.emit(record.Noted{Site: site, Code: record.NoteRoutine, Text: layer.String() + ": same versions as this machine"})
			})
		}
		return false, nil

	case slices.Contains(s.lists, report.List), len(s.lists) == maxSiteLists:
		return false, nil

	case layer.Image != "":
		s.lists = append(s.lists, report.List)
		if report.Took > 0 {
			lists.emit(record.Noted{Site: site, Code: record.NoteRoutine, Text: fmt.Sprintf("installed the %s in %.1f s", layer, report.Took.Seconds())})
		}
		return true, nil
	}

	list, known := l.find(report.List)
	tooLong := !known && report.Count > inventory.MaxPackages
	if !known && !tooLong {
		if list, err = report.ReceiveList(ctx, stream); err != nil {
			return false, err
		}
	}

	s.lists = append(s.lists, report.List)
	if tooLong {
		lists.emit(record.Warned{Site: site, Text: fmt.Sprintf("cannot compare or record the %s, because there are more than %d", layer, inventory.MaxPackages)})
	} else {
		lists.record(layer, site, report, list)
	}
	return true, nil
}

// isComplete reports whether the interpreters of this machine load no packages besides the job's. It asks them once.
func (l *layerLists) isComplete(ctx context.Context, interpreters *workload.Interpreters) bool {
	l.asked.Do(func() { l.complete = len(l.here()) > 0 && interpreters.LoadOnlySentFiles(ctx, l.here()) })
	return l.complete
}

// find returns the list with the given digest, if this machine has it.
func (l *layerLists) find(digest wire.Digest) (list inventory.List, ok bool) {
	if l.here().Digest() == digest {
		return l.here(), true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list, ok = l.recorded[digest]
	return list, ok
}

// record emits the event for a site's list. The first time that it sees a list, it also compares the list and warns of
// unexpected differences. The reference is this machine's list, or else the first one of any site.
func (lists *Lists) record(layer *software.Layer, site string, report *inventory.Report, list inventory.List) {
	l, _ := lists.at(layer, site)
	here := l.here()
	l.mu.Lock()
	defer l.mu.Unlock()

	e := record.PackagesInstalled{Site: site, Count: len(list), Seconds: report.Took.Seconds()}
	e.PackageList = record.PackageList{From: layer.From, ID: report.List.String()[:16], Platform: report.Platform, InPlace: layer.InPlace()}
	if _, seen := l.recorded[report.List]; seen {
		lists.emit(e)
		return
	}
	l.recorded[report.List] = list
	e.Packages = list

	if len(here) > 0 && !layer.InPlace() {
		l.reference = &reference{"this machine", software.LocalPlatform(), here}
	}
	if l.reference == nil {
		l.reference = &reference{"site " + site, report.Platform, list}
	} else {
		e.ComparedWith = l.reference.name
		e.Differences = inventory.Compare(l.reference.list, list, inventory.Circumstances{
			OtherPlatform: !software.SameSystem(l.reference.platform, report.Platform),
			Extended:      layer.Extended && len(here) > 0,
		})
	}
	lists.emit(e)

	unexpected := format.UnexpectedDifferences(e.Differences)
	if unexpected == "" {
		return
	}
	text := fmt.Sprintf("the %s differ from those of %s: %s", layer, e.ComparedWith, unexpected)
	if !lists.job.Unlisted { // an unlisted job has no report
		path := usershell.Quote(filepath.Join(lists.outDir, "report.json"))
		text = hint.Add(text, "after the run, list all differences with jq '.packages[].differences' "+path)
	}
	lists.emit(record.Warned{Site: site, Text: text, Code: record.WarnPackagesDiffer})
}
