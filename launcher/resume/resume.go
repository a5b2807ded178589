// Package resume lets a launcher take over the sweep of one that was killed.
//
// While a sweep runs at other machines, its state directory holds the session's [Keys]. The next
// launcher opens the same record, certifies itself with the same CA, logs in again and finds the hubs
// and pilots that are still there. They follow it because its epoch is higher (see package core), and
// tell it what they have done.
//
// The keys are the whole session. Their file has mode 0600, and goes when the sites are clean.
package resume

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/job"
)

// fileName begins as those do that package cleanup removes.
const fileName = runs.SavedPrefix + "keys"

// maxTokens is how many of a site's newest tokens are kept, for each role.
const maxTokens = 32

// Keys are what the next launcher needs of a session. AddToken and Remove do nothing on nil Keys.
type Keys struct {
	Epoch     uint32 // 1 for the first launcher
	Job       wire.JobID
	Authority []byte   // the CA, as PEM
	Program   string   // the name by which hubs give theirs to compute nodes
	Sites     []string // in their order, which the names of their sockets depend on
	Tokens    map[string][]wire.Token
	Given     *Given // nil until the job is submitted

	mu   sync.Mutex
	path string
}

// Given is what a job took from the terminal that it was started in.
type Given struct {
	Env      []string
	Stdin    string // a path
	Packages wire.Digest
}

// SetGiven saves it.
func (k *Keys) SetGiven(g Given) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.Given = &g
	return k.write()
}

// Possible reports whether a run has no launcher, and its sites may still work or hold results.
func Possible(run runs.RunInfo) bool {
	_, err := os.Stat(filepath.Join(run.Path, fileName))
	lease := time.Duration(run.Lease * float64(time.Second))
	return err == nil && !run.Running && time.Since(run.LastAlive()) < lease+job.Stay(lease)
}

// Read returns the keys in a run's state directory, for its next launcher.
func Read(dir string) (*Keys, error) {
	k := new(Keys)
	data, err := os.ReadFile(filepath.Join(dir, fileName))
	if err == nil {
		err = json.Unmarshal(data, k)
	}
	if err != nil {
		return nil, fmt.Errorf("keys of the run: %w", err)
	}
	k.Epoch++
	return k, nil
}

// Save writes the keys to a run's state directory.
func (k *Keys) Save(dir string) error {
	k.path = filepath.Join(dir, fileName)
	return k.write()
}

func (k *Keys) write() error {
	data, err := json.Marshal(k)
	if err == nil {
		err = os.WriteFile(k.path+".part", data, 0o600)
	}
	if err == nil {
		err = os.Rename(k.path+".part", k.path)
	}
	if err != nil {
		return fmt.Errorf("keys of the run: %w", errors.Join(err, os.Remove(k.path+".part")))
	}
	return nil
}

// AddToken saves a token of a site. Pilots in a queue join by theirs much later, and hubs renew their
// certificates by them.
func (k *Keys) AddToken(site string, t wire.Token) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	key := tokensKey(site, t.Role)
	list := k.Tokens[key]
	if k.path == "" || slices.ContainsFunc(list, func(old wire.Token) bool { return old.Name == t.Name }) {
		return nil
	}
	if k.Tokens == nil {
		k.Tokens = make(map[string][]wire.Token)
	}
	k.Tokens[key] = append(list[max(0, len(list)+1-maxTokens):], t)
	return k.write()
}

func tokensKey(site string, role wire.Role) string { return site + " " + role.String() }

// Remove removes the keys: nobody can take the run over any more.
func (k *Keys) Remove() {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	os.Remove(k.path)
	k.path = ""
}
