package condor

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

// Values of the attribute JobStatus. The others are 1 (idle), 2 (running), 6 (transferring output) and 7 (suspended).
const (
	removed   = 3
	completed = 4
	held      = 5
)

// holdSpooling is the HoldReasonCode of a job whose script condor_submit is still sending.
const holdSpooling = 16

// stateTable classifies a job's JobStatus, NumJobStarts and HoldReasonCode, which are separated by spaces. An idle or held
// job that has already started will not start again.
var stateTable = batch.NewStateTable(
	batch.StateRule{Pattern: `^[26] `, Phase: batch.Running},
	batch.StateRule{Pattern: `^7 `, Phase: batch.Suspended},
	batch.StateRule{Pattern: `^[34] |^[15] [1-9]`, Phase: batch.Ended},
	batch.StateRule{Pattern: fmt.Sprintf(`^1 |^5 0 %d$`, holdSpooling), Phase: batch.Queued},
	batch.StateRule{Pattern: `^5 `, Phase: batch.Held},
)

// holdMemory is the HoldReasonCode of a job that has exceeded its memory limit.
const holdMemory = 34

// maxReason is the maximum length of a reason, in characters.
const maxReason = 400

// A jobAd holds the attributes of a job's ClassAd that determine its status.
type jobAd struct {
	Cluster int `json:"ClusterId"`
	Process int `json:"ProcId"`

	JobStatus    int
	JobBatchName string
	NumJobStarts int

	ExitCode     *int
	ExitBySignal bool
	ExitSignal   int

	HoldReasonCode     int
	HoldReason         string
	LastHoldReasonCode int
	LastHoldReason     string
	RemoveReason       string
	LastRejMatchReason string
}

// asJSON holds the flags with which condor_q and condor_history print a list of [jobAd].
const asJSON = "-json -attributes ClusterId,ProcId,JobStatus,JobBatchName,NumJobStarts,ExitCode,ExitBySignal,ExitSignal," +
	"HoldReasonCode,HoldReason,LastHoldReasonCode,LastHoldReason,RemoveReason,LastRejMatchReason"

// listJobs is the command that lists the user's jobs.
const listJobs = `condor_q "$(id -un)" ` + asJSON

func status([]gat.JobID) string { return listJobs + "\n" }

// history returns shell code that looks up ended jobs. It reads only the newest records, because the
// history of a large access point has millions.
func history(ids []gat.JobID) string {
	list := strings.Join(cancel(ids)[1:], " ")
	return fmt.Sprintf("condor_history -match %d -scanlimit 20000 %s %s\n", len(ids), asJSON, list)
}

// states parses the output of condor_q or condor_history. It ignores text around the list. Without jobs,
// condor_q prints nothing.
func states(out string) (*batch.Listing, error) {
	listing := &batch.Listing{}
	if strings.TrimSpace(out) == "" {
		return listing, nil
	}

	_, rest, ok := strings.Cut("\n"+out, "\n[\n")
	if !ok {
		return nil, fmt.Errorf("no list of jobs in %.100q", out)
	}
	var ads []jobAd
	if err := json.NewDecoder(strings.NewReader("[" + rest)).Decode(&ads); err != nil {
		return nil, err
	}

	for _, ad := range ads {
		st, err := ad.status()
		if err != nil {
			return nil, err
		}
		st.Reason = printable(st.Reason)
		listing.AddNamed(st, ad.JobBatchName)
	}
	return listing, nil
}

func (ad jobAd) status() (gat.JobStatus, error) {
	st := gat.JobStatus{ID: gat.JobID(fmt.Sprintf("%d.%d", ad.Cluster, ad.Process)), Exit: -1}
	if !idForm.MatchString(string(st.ID)) {
		return st, fmt.Errorf("invalid job ID %s", st.ID)
	}

	switch stateTable.Phase(fmt.Sprint(ad.JobStatus, ad.NumJobStarts, ad.HoldReasonCode)) {
	case batch.Queued:
		st.State = gat.Queued
		st.Reason = cmp.Or(ad.HoldReason, ad.LastRejMatchReason)
	case batch.Held:
		st.State = gat.Held
		st.Reason = ad.HoldReason
	case batch.Running:
		st.State = gat.Running
	case batch.Suspended:
		st.State = gat.Running
		st.Suspended = true
		st.Reason = "suspended"
	case batch.Ended:
		ad.end(&st)
	default:
		unknown := batch.UnknownState(fmt.Sprint(ad.JobStatus))
		st.State = unknown.State
		st.Reason = unknown.Reason
	}

	if st.State == gat.Failed && cmp.Or(ad.HoldReasonCode, ad.LastHoldReasonCode) == holdMemory {
		st.Exceeded = gat.MemoryLimit
	}
	return st, nil
}

// exit returns the state and the exit status of a completed job.
func (ad jobAd) exit() (gat.State, int) {
	switch {
	case ad.ExitBySignal:
		return gat.Failed, 128 + ad.ExitSignal&127
	case ad.ExitCode == nil:
		return gat.Done, -1
	case *ad.ExitCode == 0:
		return gat.Done, 0
	}
	return gat.Failed, *ad.ExitCode & 255
}

// Reasons of jobs that HTCondor has stopped.
const (
	evicted    = "evicted from its machine"
	heldPrefix = "held: "
)

// end sets the state, the exit status and the reason of a job that has ended.
func (ad jobAd) end(st *gat.JobStatus) {
	switch {
	case ad.JobStatus == completed:
		st.State, st.Exit = ad.exit()
	case ad.JobStatus == removed:
		st.State, st.Reason = ad.removal()
	case ad.JobStatus == held && ad.HoldReasonCode != holdSpooling:
		st.State = gat.Failed
		st.Reason = heldPrefix + ad.HoldReason
	default:
		st.State = gat.Failed
		st.Reason = evicted
	}
}

// removal returns the state and the reason of a removed job. It has failed if [removeWhen] removed it.
func (ad jobAd) removal() (gat.State, string) {
	if strings.Contains(ad.RemoveReason, "SYSTEM_PERIODIC_REMOVE") { // the pool's policy, and not a person
		return gat.Failed, ad.RemoveReason
	}
	if !strings.Contains(ad.RemoveReason, "PeriodicRemove") {
		return gat.Cancelled, ad.RemoveReason
	}
	if why := ad.LastHoldReason; why != "" && !strings.HasPrefix(why, "Spooling") {
		return gat.Failed, heldPrefix + why
	}
	return gat.Failed, evicted
}

// printable returns the start of text, with spaces in place of control characters.
func printable(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
	return strings.TrimSpace(fmt.Sprintf("%.*s", maxReason, text))
}

// poolName is the name of the queue that describes the whole pool.
const poolName = "pool"

// facts parses the output of probe.sh.
func facts(out string) (*batch.Facts, error) {
	sections := batch.Sections(out)
	_, version, _ := strings.Cut(strings.Join(sections["version"], " "), "$CondorVersion: ")
	version, _, _ = strings.Cut(version, " ")
	if version == "" {
		return nil, errors.New("condor_version printed no version")
	}

	f := &batch.Facts{Info: gat.QueueInfo{Version: printable(version)}}

	pool := gat.QueueState{Name: poolName, Default: true, Usable: true, State: "up"}
	seen := make(map[string]bool)
	for _, line := range sections["slots"] {
		// The fields are the machine's name, cores, memory and GPUs, and the slot's state and cores.
		field := strings.Fields(line)
		if len(field) != 6 {
			continue
		}

		if field[4] == "Unclaimed" {
			pool.FreeSlots += number(field[5])
		}
		if seen[field[0]] {
			continue
		}

		seen[field[0]] = true
		pool.Nodes++
		pool.Slots += number(field[1])
		pool.AddSize(batch.Node{Cores: number(field[1]), Memory: int64(number(field[2])) << 20, GPUs: number(field[3])})
		if len(f.Info.Nodes) < batch.MaxNodeNames {
			f.Info.Nodes = append(f.Info.Nodes, printable(field[0]))
		}
	}

	f.Info.Queues = []gat.QueueState{pool}
	if len(sections["flock"]) == 0 { // otherwise jobs also run in other pools, whose machines may be larger
		largest := batch.Node{Cores: pool.NodeCores, GPUs: pool.NodeGPUs, Memory: pool.NodeMemory}
		f.Largest = map[string]batch.Node{poolName: largest}
	}
	return f, nil
}

// number returns the integer part of a ClassAd number such as 8.0, and 0 for any other value.
func number(text string) int {
	whole, _, _ := strings.Cut(text, ".")
	n, _ := batch.Number(whole)
	return n
}
