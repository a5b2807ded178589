package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	versionForm = lazyregexp.New(`([0-9]+\.[0-9]+(?:\.[0-9A-Za-z-]+)*)`)
	setting     = lazyregexp.New(`^([A-Za-z]+)\s*=\s*(.*)$`)
	scriptSize  = lazyregexp.New(`(?:^|,)max_script_size=([0-9]+)`)
	gpuCount    = lazyregexp.New(`\bgpu:((?:[^:,(]+:)*)([0-9]+)`)
	assignment  = lazyregexp.New(`(?:^| )([A-Za-z]+)=(\S*)`)
)

// maxGPUModels is more than the models of GPU that any cluster has.
const maxGPUModels = 100

// facts parses the output of access.sh and probe.sh.
func facts(out string) (*batch.Facts, error) {
	s := batch.Sections(out)
	if s["partitions"] == nil || s["accounts"] == nil {
		return nil, errors.New("the description of the partitions is incomplete")
	}

	if list := strings.Join(s["clusters"], ""); strings.Contains(list, ",") || list == "all" {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("a site must be one Slurm cluster, but %.80q is selected", list),
			Hint: "define one site for each cluster, and name it there with native = [\"--clusters=NAME\"]"}
	}

	f := &batch.Facts{Features: make(map[string][]string), Largest: make(map[string]batch.Node)}
	f.Info.Version = parseVersion(s["version"])

	config := parseConfig(s["config"])
	if n, ok := batch.Number(config["MaxArraySize"]); ok && n > 1 {
		f.MaxTasks = n - 1
	}
	if m := scriptSize.FindStringSubmatch(config["SchedulerParameters"]); m != nil {
		f.MaxScript, _ = batch.Number(m[1])
	}

	f.Info.Accounts = s["accounts"]
	f.Info.Nodes = s["nodes"][:min(len(s["nodes"]), batch.MaxNodeNames)]

	for _, line := range s["partitions"] {
		if err := partition(f, line); err != nil {
			return nil, err
		}
	}

	for _, line := range s["features"] {
		name, list, ok := strings.Cut(line, "|")
		name = strings.TrimSuffix(name, "*")
		if !ok || list == "(null)" {
			continue
		}
		for feature := range strings.SplitSeq(list, ",") {
			if !slices.Contains(f.Features[name], feature) {
				f.Features[name] = append(f.Features[name], feature)
			}
		}
	}

	for _, line := range s["sizes"] {
		size(f, strings.Split(line, "|"))
	}

	markGeneral(f.Info.Queues, s["limits"])
	markWholeNodes(f.Info.Queues, s["limits"], config["SelectType"])
	setDefaultWalltimes(f.Info.Queues, s["limits"])
	setFree(f.Info.Queues, s["free"])
	setJobLimits(f.Info.Queues, s)
	markForbidden(f, s)
	if enforce := config["AccountingStorageEnforce"]; strings.Contains(enforce, "associations") && len(f.Info.Accounts) == 0 {
		f.Info.Notes = append(f.Info.Notes, "Slurm's accounting has no account for this user.")
	}

	return f, nil
}

// parseVersion parses the output of "sbatch --version". The result is empty if that has no version.
func parseVersion(lines []string) (version string) {
	for _, line := range lines {
		version = cmp.Or(versionForm.FindString(line), version)
	}
	return version
}

// parseConfig parses the output of "scontrol show config".
func parseConfig(lines []string) map[string]string {
	config := make(map[string]string)
	for _, line := range lines {
		if m := setting.FindStringSubmatch(line); m != nil {
			config[m[1]] = m[2]
		}
	}
	return config
}

// partition parses a line "name*|up|1:00:00|A/I/O/T|A/I/O/T". The last two fields count nodes and cores.
func partition(f *batch.Facts, line string) error {
	p := strings.Split(line, "|")
	if len(p) != 5 {
		return errors.New("sinfo printed the malformed line " + line)
	}

	name, def := strings.CutSuffix(p[0], "*")
	q := gat.QueueState{Name: name, Default: def, State: p[1], Usable: p[1] == "up"}
	if !q.Usable {
		q.Why = "the partition is " + p[1]
	}
	if d, ok := batch.ParseWalltime(p[2], time.Minute); ok {
		q.MaxWalltime = d
	}

	var nodes, cores [4]int
	for i, text := range strings.SplitN(p[3], "/", 4) {
		nodes[i], _ = batch.Number(text)
	}
	for i, text := range strings.SplitN(p[4], "/", 4) {
		cores[i], _ = batch.Number(text)
	}
	q.Nodes = nodes[3]
	q.FreeSlots = cores[1]
	q.Slots = cores[3]

	if i := slices.IndexFunc(f.Info.Queues, func(o gat.QueueState) bool { return o.Name == name }); i >= 0 {
		o := &f.Info.Queues[i] // sinfo prints a line for each kind of node
		o.Nodes = o.Nodes + q.Nodes
		o.FreeSlots = o.FreeSlots + q.FreeSlots
		o.Slots = o.Slots + q.Slots
		return nil
	}
	f.Info.Queues = append(f.Info.Queues, q)
	return nil
}

// size parses the fields "name*|cores|MiB|resources" of one kind of node.
func size(f *batch.Facts, p []string) {
	if len(p) < 3 {
		return
	}

	cores, ok1 := batch.Number(strings.TrimSuffix(p[1], "+"))
	mib, ok2 := batch.Number(strings.TrimSuffix(p[2], "+"))
	if !ok1 || !ok2 {
		return
	}
	if mib <= 1 {
		mib = 0 // 1 is Slurm's default if a node's memory is not configured
	}

	gpus := 0
	for _, m := range gpuCount.FindAllStringSubmatch(strings.Join(p[3:], ""), -1) {
		count, _ := batch.Number(m[2])
		gpus += count
		model, _, _ := strings.Cut(m[1], ":")
		if !slices.Contains(f.Info.GPUModels, model) && len(f.Info.GPUModels) < maxGPUModels {
			f.Info.GPUModels = append(f.Info.GPUModels, model)
		}
	}

	i := slices.IndexFunc(f.Info.Queues, func(q gat.QueueState) bool { return q.Name == strings.TrimSuffix(p[0], "*") })
	if i < 0 {
		return
	}
	q := &f.Info.Queues[i]
	q.AddSize(batch.Node{Cores: cores, GPUs: gpus, Memory: int64(mib) << 20})
	f.Largest[q.Name] = batch.Node{Cores: q.NodeCores, GPUs: q.NodeGPUs, Memory: q.NodeMemory}
}

// partitionSettings parses a line of "scontrol -o show partition".
func partitionSettings(line string) map[string]string {
	settings := make(map[string]string)
	for _, m := range assignment.FindAllStringSubmatch(line, -1) {
		settings[m[1]] = m[2]
	}
	return settings
}

// settingsByPartition parses the output of "scontrol -o show partition".
func settingsByPartition(lines []string) map[string]map[string]string {
	byName := make(map[string]map[string]string)
	for _, line := range lines {
		settings := partitionSettings(line)
		byName[settings["PartitionName"]] = settings
	}
	return byName
}

// partitionTerms are the settings that decide who may use a partition, and at what price or risk.
var partitionTerms = []string{
	"AllowGroups", "AllowAccounts", "DenyAccounts", "AllowQos", "DenyQos", "AllocNodes", "RootOnly", "ReqResv",
	"Hidden", "MinNodes", "PreemptMode", "OverSubscribe", "ExclusiveUser", "Exclusive", "QoS", "TRESBillingWeights",
}

// markGeneral sets General on the partitions whose access, price and preemption settings equal those of
// the default partition.
func markGeneral(queues []gat.QueueState, limits []string) {
	byName := settingsByPartition(limits)
	i := slices.IndexFunc(queues, func(q gat.QueueState) bool { return q.Default })
	if i < 0 || byName[queues[i].Name] == nil {
		return
	}
	usual := byName[queues[i].Name]
	for i := range queues {
		settings := byName[queues[i].Name]
		differs := func(term string) bool { return settings[term] != usual[term] }
		queues[i].General = settings != nil && !slices.ContainsFunc(partitionTerms, differs)
	}
}

// markWholeNodes sets WholeNodes on the partitions in which jobs do not share nodes.
func markWholeNodes(queues []gat.QueueState, limits []string, selectType string) {
	exclusive := make(map[string]bool)
	for _, line := range limits {
		p := partitionSettings(line)
		exclusive[p["PartitionName"]] = p["OverSubscribe"] == "EXCLUSIVE" || p["Exclusive"] == "NODE"
	}
	for i := range queues {
		queues[i].WholeNodes = selectType == "select/linear" || exclusive[queues[i].Name]
	}
}

// setDefaultWalltimes sets DefaultWalltime on the partitions whose default time is below their limit.
func setDefaultWalltimes(queues []gat.QueueState, limits []string) {
	byName := settingsByPartition(limits)
	for i := range queues {
		q := &queues[i]
		d, ok := batch.ParseWalltime(byName[q.Name]["DefaultTime"], time.Minute)
		isBelowLimit := q.MaxWalltime == 0 || d < q.MaxWalltime
		if ok && isBelowLimit {
			q.DefaultWalltime = d
		}
	}
}

// setFree sets Free from the lines "NODES PARTITION CORES MIB EMPTY" of probe.sh, which has sorted them. It needs
// WholeNodes. Free remains nil for a partition without a line.
func setFree(queues []gat.QueueState, lines []string) {
	byName := make(map[string]*gat.QueueState)
	for i := range queues {
		byName[queues[i].Name] = &queues[i]
	}

	for _, line := range lines {
		p := strings.Fields(line)
		if len(p) != 5 || byName[p[1]] == nil {
			continue
		}
		q := byName[p[1]]
		if q.Free == nil {
			q.Free = []gat.NodeSize{}
		}

		nodes, _ := batch.Number(p[0])
		cores, _ := batch.Number(p[2])
		mib, _ := batch.Number(p[3])
		isEmpty := p[4] == "1"
		hasRoom := cores > 0 && (isEmpty || !q.WholeNodes)
		if !hasRoom || q.State != "up" {
			continue
		}
		for range min(nodes, gat.MaxFreeNodes-len(q.Free)) {
			q.Free = append(q.Free, gat.NodeSize{Cores: cores, Memory: int64(mib) << 20})
		}
	}
}
