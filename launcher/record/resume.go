package record

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// keysName is the name of the file that stores a session's [Keys]. It starts with SavedPrefix, so that
// package cleanup removes it.
const keysName = SavedPrefix + "keys"

// maxTokens is how many of a site's newest join tokens are stored for each role (hub or pilot).
const maxTokens = 64

// Keys are the credentials and saved state with which a new launcher takes over the job of a launcher
// that was killed.
//
// While a job runs on other machines, its state directory holds the session's Keys. The next launcher
// opens the same state directory, certifies itself with the same certificate authority, logs in again, and
// finds the hubs and pilots that still run. They accept it because its epoch is higher (see package core),
// and report their finished tasks to it.
//
// A long-lived session may have several jobs. They are taken over one at a time, while nodes at the
// sites continue to manage the other jobs. The launcher of the last job cleans up the sites.
//
// A job that has ended, or that runs only on this machine, keeps its Keys while a site may have results that no launcher
// has stored.
//
// Keys give full control of the session. Their file has mode 0600, and exists only while they have a job.
// AddToken and Forget do nothing on nil Keys.
type Keys struct {
	V       int `json:"v"` // see [stored.Keys]
	Results int // the format of the results at the sites; see [stored.Results]

	Epoch     uint32       // number of the launcher: 1 for the first, and one more for each that takes over
	Authority []byte       // the session's certificate authority, in PEM format
	Program   string       // name under which hubs serve their binary to compute nodes
	Sites     []string     // site names in order; the names of the sites' sockets depend on the order
	Added     [][]byte     // the sites that were added while the session ran, in gob encoding; see [Keys.AddSite]
	Updates   []RunUpdated `json:",omitempty"` // the other changes of the sites, in order; see [Keys.SaveUpdate]
	Tokens    map[string][]wire.Token
	Guests    json.RawMessage     `json:",omitempty"` // the session's invitations and guests; see [Keys.SetGuests]
	Jobs      map[string]SavedJob // the jobs that can be taken over, by the names of their runs

	mu   sync.Mutex
	path string
}

// A SavedJob holds the parts of a job that a new launcher could not compute again from the command
// line with the same result.
type SavedJob struct {
	Job      wire.JobID
	Sweep    bool
	Env      []string
	Stdin    string // path of the file that holds the job's standard input
	Packages wire.Digest
	Command  []byte // the resolved job, in the encoding of the first launcher

	// Workers replaces the number of a sweep's workers in Command, if the user has changed -j.
	Workers int `json:",omitempty"`

	// StreamsStdin is set if the job's standard input is a pipe of the first launcher.
	StreamsStdin bool `json:",omitempty"`

	// Begun is set once a worker was granted, or a site was able to start one without the launcher. Until then
	// the sites have no results, and will get none.
	Begun bool

	// Ended is set if the job has ended, although its sites may have results. A later launcher downloads those, and
	// starts nothing. Ended is empty while the job continues at its sites.
	Ended Outcome `json:",omitempty"`
	// Missed is set if a job has ended before its session, and there is a sign of results that were not downloaded.
	Missed bool `json:",omitempty"`

	// Local is set if all sites of the job are on this machine. Its pilots exit with the launcher, so Ended is set from
	// the start, and the job waits for another launcher only if they have left results.
	Local bool `json:",omitempty"`
}

// Add saves a job, so that it can be taken over.
func (k *Keys) Add(run string, s SavedJob) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.Jobs == nil {
		k.Jobs = make(map[string]SavedJob)
	}
	k.Jobs[run] = s
	return k.write()
}

// Begin sets the Begun field of a saved job. It does nothing for other runs, or on nil Keys.
func (k *Keys) Begin(run string) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.Jobs[run]
	if !ok || s.Begun {
		return nil
	}

	s.Begun = true
	k.Jobs[run] = s
	return k.write()
}

// Update changes a saved job. It does nothing for other runs.
func (k *Keys) Update(run string, change func(*SavedJob)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.Jobs[run]
	if !ok {
		return nil
	}

	change(&s)
	k.Jobs[run] = s
	return k.write()
}

// Job returns a saved job, and reports whether there is one.
func (k *Keys) Job(run string) (SavedJob, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.Jobs[run]
	return s, ok
}

// Runs returns the sorted names of the saved jobs.
func (k *Keys) Runs() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.Jobs))
}

// HasEndedJob reports whether a saved job has ended, so that the sites may have its results. The keys may be nil.
func (k *Keys) HasEndedJob() bool {
	if k == nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.Jobs {
		if s.Ended != "" {
			return true
		}
	}
	return false
}

// OthersContinue reports whether a saved job other than that of run has not ended.
func (k *Keys) OthersContinue(run string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, s := range k.Jobs {
		if name != run && s.Ended == "" {
			return true
		}
	}
	return false
}

// Forget removes a job that has ended, so that it can no longer be taken over.
func (k *Keys) Forget(run string) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, ok := k.Jobs[run]; !ok {
		return nil
	}
	delete(k.Jobs, run)
	if len(k.Jobs) == 0 {
		return os.Remove(k.path)
	}
	return k.write()
}

// Resumable reports whether a run has no launcher, although its sites may still be running workers or
// holding results.
func Resumable(run RunInfo) bool { return len(WaitingJobs(run)) > 0 }

// Continues reports whether a run is resumable, and its sites may still produce results. The pilots of any other run
// without a launcher only waste their allocation.
func Continues(run RunInfo) bool {
	return !run.leaseHasEnded() && hasWaitingJob(run, func(s SavedJob) bool { return s.Begun && s.Ended == "" })
}

// AwaitsDownload reports whether a run is resumable, but all its jobs have ended.
func AwaitsDownload(run RunInfo) bool {
	return Resumable(run) && !hasWaitingJob(run, func(s SavedJob) bool { return s.Ended == "" })
}

// HasStopped reports whether a run is resumable, but nothing of it runs at its sites: its jobs or its lease have ended.
func HasStopped(run RunInfo) bool {
	return AwaitsDownload(run) || (run.leaseHasEnded() && Resumable(run))
}

// HasMissedResults reports whether one of the [WaitingJobs] of a run has [SavedJob.Missed] set.
func HasMissedResults(run RunInfo) bool {
	return hasWaitingJob(run, func(s SavedJob) bool { return s.Missed })
}

// EndJob records that the job of a run without a launcher has ended, so that the next launcher only downloads its results.
func (s *State) EndJob(run RunInfo) error {
	dir, err := s.Adopt(run.Owner())
	if err != nil {
		return err
	}
	defer dir.Close()

	k, err := ReadKeys(dir.Path)
	if err != nil {
		return err
	}
	k.path = filepath.Join(dir.Path, keysName)
	return k.Update(run.Header.Run, func(job *SavedJob) { job.Ended = cmp.Or(job.Ended, OutcomeInterrupted) })
}

// hasWaitingJob reports whether one of the [WaitingJobs] of a run matches.
func hasWaitingJob(run RunInfo, match func(SavedJob) bool) bool {
	k, err := ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	return err == nil && slices.ContainsFunc(WaitingJobs(run), func(name string) bool { return match(k.Jobs[name]) })
}

// CanContinue reports whether [Continues] would be true if the run's launcher exited now.
func CanContinue(run RunInfo) bool {
	run.Running = false
	return Continues(run)
}

// WaitingJobs returns the names of the jobs that are waiting for a launcher: the run itself, or the
// jobs of a session.
func WaitingJobs(run RunInfo) []string {
	if run.Running {
		return nil
	}
	k, err := ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	if err != nil || run.hasNothingAtSites() {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k.Jobs)), func(name string) bool {
		isOtherJob := run.Session != "" && name != run.Header.Run
		return isOtherJob || run.hasLeftNothing(k.Jobs[name])
	})
}

// hasLeftNothing reports whether a job of the run is [SavedJob.Local], and there is no sign of its results.
func (r RunInfo) hasLeftNothing(job SavedJob) bool {
	if !job.Local || job.Missed {
		return false
	}
	if r.Session != "" {
		r = r.owner()
	}

	mayHaveResults := func(m Resource) bool {
		if !m.Local || m.HasResults() { // a session may have gained a remote site
			return true
		}
		return m.Kind == KindDir && held.InDir(m.Site, m.Details.Path).HasResultsOf(job.Job)
	}
	return !r.Damaged && !slices.ContainsFunc(r.Leftovers, mayHaveResults)
}

// A ResultDir is a directory with undelivered results. Host is empty for the site's login host.
type ResultDir struct{ Site, Host, Path string }

// ResultDirs returns the directories that are known to have results of a run without a launcher. It asks no site.
func (r RunInfo) ResultDirs() (dirs []ResultDir) {
	if r.Running {
		return nil
	}
	for _, m := range r.Leftovers {
		isLocalDir := m.Local && m.Kind == KindDir
		hasResults := m.HasResults() || (isLocalDir && !held.InDir(m.Site, m.Details.Path).IsEmpty())
		dir := ResultDir{Site: m.Site, Host: m.Host, Path: m.Details.Path}
		if hasResults && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// leaseHasEnded reports whether the lease of a run without a launcher has ended.
func (r RunInfo) leaseHasEnded() bool {
	if r.Damaged && r.Lease == 0 {
		return false // the lease is unknown
	}
	return time.Since(r.LastAlive()) >= time.Duration(r.Lease*float64(time.Second))
}

// hasNothingAtSites reports whether the processes of a run without a launcher have ended, and no disk can have its
// results. A directory at a host or cluster counts at any age, until a cleanup has found it gone.
func (r RunInfo) hasNothingAtSites() bool {
	if !r.leaseHasEnded() {
		return false
	}
	if r.Session != "" {
		r = r.owner()
	}

	isRented := make(map[string]bool)
	for _, m := range r.Leftovers {
		isRented[m.Site] = isRented[m.Site] || m.Kind == KindOrder
	}
	mayHaveResults := func(m Resource) bool {
		if isRented[m.Site] {
			return m.Kind == KindOrder && time.Now().Before(m.Details.Until)
		}
		return m.Kind == KindDir || m.Kind == KindResults
	}
	return !r.Damaged && !slices.ContainsFunc(r.Leftovers, mayHaveResults)
}

// RemoteSites returns the sorted names of the sites at which the run has leftovers, except the local site.
func (r RunInfo) RemoteSites() (names []string) {
	for _, m := range r.Leftovers {
		if !m.Local {
			names = append(names, m.Site)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// HasWaitingSweep reports whether one of the [WaitingJobs] of a run is a sweep.
func HasWaitingSweep(run RunInfo) bool {
	return hasWaitingJob(run, func(s SavedJob) bool { return s.Sweep })
}

// ReadKeys returns the keys in a session's state directory, for its next launcher.
func ReadKeys(dir string) (*Keys, error) {
	k := new(Keys)
	data, err := os.ReadFile(filepath.Join(dir, keysName))
	if err == nil {
		err = json.Unmarshal(data, k) // it sets V even if another field has changed its type
	}
	if err := cmp.Or(stored.Check(k.V, stored.Keys), err); err != nil {
		return nil, fmt.Errorf("read the keys of the run: %w", err)
	}
	k.Epoch++
	return k, nil
}

// Save writes the keys to a session's state directory. Later changes are written there too.
func (k *Keys) Save(dir string) error {
	k.path = filepath.Join(dir, keysName)
	return k.write()
}

func (k *Keys) write() error {
	if len(k.Jobs) == 0 {
		return nil
	}

	k.V = stored.Keys
	k.Results = stored.Results
	data, err := json.Marshal(k)
	switch {
	case err != nil: // the error is returned below
	case k.hasOnlyLocalJobs(): // a sync would delay their start, and their records and ledger entries have none either
		err = disk.Replace(k.path, data)
	default:
		err = disk.WriteFile(k.path, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the keys of the run: %w", err)
	}
	return nil
}

func (k *Keys) hasOnlyLocalJobs() bool {
	for _, s := range k.Jobs {
		if !s.Local {
			return false
		}
	}
	return true
}

// AddToken saves a join token of a site. The next launcher needs it, because queued pilots join with their
// tokens much later, and hubs use theirs to renew certificates.
func (k *Keys) AddToken(site string, t wire.Token) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	key := tokensKey(site, t.Role)
	list := k.Tokens[key]
	if slices.ContainsFunc(list, func(old wire.Token) bool { return old.Name == t.Name }) {
		return nil
	}
	if k.Tokens == nil {
		k.Tokens = make(map[string][]wire.Token)
	}
	k.Tokens[key] = append(list[max(0, len(list)+1-maxTokens):], t)
	return k.write()
}

// SetGuests saves the session's invitations and guests, so that the next launcher admits and refuses the same
// ones. It calls encode while it holds the lock, so that an older list never replaces a newer one. It does
// nothing on nil Keys.
func (k *Keys) SetGuests(encode func() ([]byte, error)) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	data, err := encode()
	if err != nil || bytes.Equal(data, k.Guests) {
		return err
	}
	k.Guests = data
	return k.write()
}

// AddSite saves a site that was added to the running session. The next launcher cannot find it in
// the session's configuration. It does nothing on nil Keys.
func (k *Keys) AddSite(site *sites.Site) error {
	if k == nil {
		return nil
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(site); err != nil { // use gob, because JSON would drop the user name of a URL
		return fmt.Errorf("write the keys of the run: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.Added = append(k.Added, b.Bytes())
	return k.write()
}

// AddedSites returns the sites that [Keys.AddSite] has saved, in order.
func (k *Keys) AddedSites() ([]*sites.Site, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var list []*sites.Site
	for _, data := range k.Added {
		site := new(sites.Site)
		if err := gob.NewDecoder(bytes.NewReader(data)).Decode(site); err != nil {
			return nil, fmt.Errorf("read the keys of the run: %w", err)
		}
		list = append(list, site)
	}
	return list, nil
}

func tokensKey(site string, role wire.Role) string { return site + " " + role.String() }
