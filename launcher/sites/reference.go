package sites

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A Key describes one key of a site. The parser, --set, shell completion and the reference page all use
// the table that [Keys] returns, so a key cannot exist without its description.
type Key struct {
	Name    string
	Type    Type
	Example string   // a valid value as --set takes it; [Key.ExampleTOML] is the form for a sites file
	Choices []string // all valid values, if there are only a few; the first is the default
	Default string   // a phrase that describes the behavior without the key
	For     Kinds    // the kinds of site that accept the key
	PerSite bool     // the key belongs to a single site, so it is invalid in [defaults]
	Doc     string   // description of the key for users, in one or two sentences

	needsHub bool             // the key configures the site's hub, so it is invalid if there is none
	instead  map[Kinds]string // hints for kinds of site that do not accept the key; the sets must not overlap
	read     func(f *siteField, s *Site)
}

// ExampleTOML returns the key and its example as a line of a sites file, without a newline.
func (k Key) ExampleTOML() string {
	value, _ := k.Type.parse(k.Example) // a test checks that every example is valid
	return k.Name + " = " + tomlValue(value)
}

// Type is the type of a key's value.
type Type string

// The types of values. A sites file has durations and sizes in quotes.
const (
	Text     Type = "text"
	Duration Type = "duration"
	Bytes    Type = "size"
	Integer  Type = "integer"
	Number   Type = "number"
	Boolean  Type = "boolean"
	List     Type = "list"          // --set separates the items with commas
	Lines    Type = "list of lines" // the items may contain commas, so --set takes one at a time

	URLs             Type = "URL or list of URLs" // --set separates the items with commas
	AddressOrBoolean Type = "address or boolean"
)

// Kinds is a set of kinds of site.
type Kinds uint8

// The kinds of site.
const (
	ForLocal      Kinds = 1 << iota // this machine
	ForHost                         // a host that runs workers without a scheduler
	ForCluster                      // a cluster with a scheduler, reached through a login host
	ForGrid                         // a scheduler without a login, such as Globus GRAM
	ForCloud                        // rented instances
	ForKubernetes                   // a scheduler that runs pilots in containers

	forQueues  = ForCluster | ForGrid
	forNoQueue = ForLocal | ForHost | ForCloud
	forAll     = ForLocal | ForHost | forQueues | ForCloud | ForKubernetes
)

// String returns the names of the kinds, separated by commas, or "all".
func (k Kinds) String() string {
	if k == forAll {
		return "all"
	}
	var names []string
	for i, name := range []string{"local", "ssh host", "cluster", "grid", "cloud", "Kubernetes"} {
		if k&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// Keys returns all keys of a site, with related keys next to each other.
func Keys() []Key {
	return slices.Clone(keys)
}

// LookupKey returns the key with the given name.
func LookupKey(name string) (Key, bool) {
	i := slices.IndexFunc(keys, func(k Key) bool { return k.Name == name })
	if i < 0 {
		return Key{}, false
	}
	return keys[i], true
}

// keysIn returns the known keys that a table sets, in alphabetical order.
func keysIn(t map[string]any) (list []Key) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if key, known := LookupKey(name); known {
			list = append(list, key)
		}
	}
	return list
}

// keyNames returns the names of all keys in alphabetical order.
func keyNames() []string {
	var names []string
	for _, k := range Keys() {
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return names
}

var keys = []Key{
	{
		Name:    "url",
		Type:    URLs,
		Example: "ssh://me@head.example.org",
		Default: "none: the key is required",
		For:     forAll,
		PerSite: true,
		Doc:     "How to reach the site. The scheme selects the backend, such as local:, ssh://, slurm+ssh:// or ec2://. A list gives several ways to reach the same site, such as its login nodes, which are tried in order.",
		read:    func(f *siteField, s *Site) { s.URLs = f.urls() },
	},
	{
		Name:    "hosts",
		Type:    List,
		Example: "node[01-16]",
		Default: "the host of the URL",
		For:     ForHost,
		PerSite: true,
		Doc:     "The hosts on which workers run, each as [USER@]NAME[:PORT]. Zorilla reaches them through the host of the URL.",
		instead: map[Kinds]string{
			ForCloud:                  `use "pilots" to limit the number of instances`,
			ForLocal:                  "define a separate site for each host",
			forQueues | ForKubernetes: `the scheduler chooses the nodes: set "pilots", and select the kind of node with "constraint"`,
		},
		read: func(f *siteField, s *Site) { s.Hosts = f.hosts() },
	},
	{
		Name:    "pilots",
		Type:    Integer,
		Example: "4",
		Default: "one per host; at a scheduler or cloud, as many as the job needs",
		For:     forAll,
		Doc:     "The number of pilots. At a scheduler each pilot occupies one node or a part of one, and at a cloud one instance.",
		read:    func(f *siteField, s *Site) { s.Pilots = f.count(MaxPilots) },
	},
	{
		Name:    "slots",
		Type:    Integer,
		Example: "4",
		Default: "one per core",
		For:     forAll,
		Doc:     "The number of workers that each pilot runs at a time.",
		read:    func(f *siteField, s *Site) { s.Slots = f.count(maxSlots) },
	},
	{
		Name:    "cores",
		Type:    Integer,
		Example: "16",
		Default: "all usable cores; at a scheduler or cloud, chosen for the job",
		For:     forAll,
		Doc:     "The number of cores of each pilot. At a scheduler, Zorilla requests this number.",
		read:    func(f *siteField, s *Site) { s.Cores = f.count(1 << 16) },
	},
	{
		Name:    "memory",
		Type:    Bytes,
		Example: "32GB",
		Default: "90% of the host's memory; at a scheduler, the --memory of its workers or else the queue's default",
		For:     forAll,
		Doc:     "The memory of each pilot. At a scheduler, Zorilla requests this amount.",
		read:    func(f *siteField, s *Site) { s.Memory = f.size() },
	},
	{
		Name:    "disk",
		Type:    Bytes,
		Example: "10GB",
		Default: "the free space",
		For:     forAll,
		Doc:     "The scratch space of each pilot.",
		read:    func(f *siteField, s *Site) { s.Disk = f.size() },
	},
	{
		Name:    "gpus",
		Type:    Integer,
		Example: "2",
		Default: "all GPUs of a host; at a scheduler, the --gpus of one worker",
		For:     forAll,
		Doc:     "The number of GPUs of each pilot. At a scheduler, Zorilla requests this number, and on a host it is an upper limit.",
		read:    func(f *siteField, s *Site) { s.GPUs = f.count(MaxGPUs) },
	},
	{
		Name:    "use",
		Type:    Text,
		Example: "all",
		Choices: []string{"free", "all"},
		Default: "free",
		For:     ForHost,
		Doc:     `With "free", workers use only the cores, memory and GPUs that other users leave idle. With "all", they use the whole host.`,
		instead: map[Kinds]string{ForCloud: "remove the key, because instances have no other users"},
		read:    func(f *siteField, s *Site) { s.UseAll = f.choice() == "all" },
	},
	{
		Name:    "walltime",
		Type:    Duration,
		Example: "8h",
		Default: "no limit, or the queue's default",
		For:     forAll &^ ForCloud,
		Doc:     "The longest time that a pilot runs. At a scheduler, Zorilla requests this time limit.",
		instead: map[Kinds]string{ForCloud: `use "lifetime" to limit how long an instance runs`},
		read:    func(f *siteField, s *Site) { s.Walltime = f.time(time.Minute) },
	},
	{
		Name:    "stop_before",
		Type:    Duration,
		Example: "5m",
		Default: "1m, or at least 30s for a pilot with less than 10m",
		For:     forAll,
		Doc:     "Workers get SIGTERM this long before their pilot's time ends. They have half of this time to save their state. Without this key, a task that has no checkpoints may run until its batch job ends.",
		read:    func(f *siteField, s *Site) { s.StopBefore = f.time(10 * time.Second) },
	},
	{
		Name:    "lease",
		Type:    Duration,
		Example: "2d",
		Default: "the value of --lease; else 4d or a day more than the wall time, but 16h at a cloud",
		For:     forAll,
		Doc:     "How long workers continue without contact to your machine. The minimum is 10s.",
		read:    func(f *siteField, s *Site) { s.Lease = f.time(MinLease) },
	},
	{
		Name:    "node_timeout",
		Type:    Duration,
		Example: "30m",
		Default: "10m",
		For:     forAll,
		Doc:     "How long Zorilla waits for a silent pilot before it starts that pilot's work again elsewhere, and for a slow login, hub or pilot to start. The time for which the scheduler suspends a job does not count. The minimum is 10s, but a command or a start always gets one minute.",
		read:    func(f *siteField, s *Site) { s.NodeTimeout = f.time(10 * time.Second) },
	},
	{
		Name:    "after",
		Type:    Duration,
		Example: "2m",
		Default: "no delay; a cloud waits for the other sites first",
		For:     forAll,
		Doc:     "The site is used only after the job has lacked slots for this long.",
		read:    func(f *siteField, s *Site) { s.After = f.time(0) },
	},
	{
		Name:    "setup",
		Type:    Lines,
		Example: "module load java",
		Default: "none",
		For:     forAll,
		Doc:     "Bash commands that each pilot runs when it starts. Workers inherit the resulting environment. On a remote host the commands run in your home directory.",
		read: func(f *siteField, s *Site) {
			s.Setup = f.lines()
			s.SetupAt = f.at()
		},
	},
	{
		Name:    "with",
		Type:    Lines,
		Example: "r-base",
		Default: "none",
		For:     forAll,
		Doc:     "Conda packages that the workers of every job get at this site, as with --with.",
		read:    func(f *siteField, s *Site) { s.With = f.condaSpecs() },
	},
	{
		Name:    "sandbox",
		Type:    Boolean,
		Example: "true",
		Default: "false",
		For:     forAll,
		Doc:     "Run the workers of every job at this site in a sandbox, as with --sandbox.",
		read:    func(f *siteField, s *Site) { s.Sandbox = f.boolean() },
	},
	{
		Name:    "scratch",
		Type:    Text,
		Example: "/scratch/me",
		Default: "the first usable of $TMPDIR, /tmp, /var/tmp and /dev/shm",
		For:     forAll &^ ForCloud,
		Doc: "The directory for all of Zorilla's files at the site. It must be an absolute path, and variables are not expanded. " +
			"Programs build patterns and commands from the path of their directory, so a directory with spaces, brackets or other special characters in its path is not usable.",
		instead: map[Kinds]string{ForCloud: `use "disk" to set the size of an instance's disk`},
		read:    func(f *siteField, s *Site) { s.Scratch = f.absolute() },
	},
	{
		Name:    "overlayfs",
		Type:    Text,
		Example: "never",
		Choices: []string{"auto", "always", "never"},
		Default: "auto",
		For:     forAll,
		Doc:     `Whether the workers of a host share one copy of the inputs through an overlayfs mount. With "auto" they do if copying is expensive.`,
		read:    func(f *siteField, s *Site) { s.Overlayfs = boot.Overlayfs(strings.TrimPrefix(f.choice(), "auto")) },
	},
	{
		Name:    "mount_project",
		Type:    Boolean,
		Example: "false",
		Default: "true",
		For:     forAll,
		Doc:     "Let workers see their copy of the project at its path on your machine, if the job needs that. With false, that path means the host's own files, and a program that names it is not refused.",
		read:    func(f *siteField, s *Site) { s.NoProjectMount = !f.boolean() },
	},
	{
		Name:    "protect_data",
		Type:    Boolean,
		Example: "false",
		Default: "true",
		For:     forAll,
		Doc:     "Mount the data of SITE:/PATH read-only for the workers that read it in place. With false, a program without a sandbox or image can change the original.",
		read:    func(f *siteField, s *Site) { s.WritableData = !f.boolean() },
	},
	{
		Name:    "cache",
		Type:    Text,
		Example: DefaultCache,
		Default: "none",
		For:     ForHost | ForCluster,
		Doc: `Keep packages and input files at the site, so that the next run neither sends nor installs them. The value is a size limit, a directory, or both, as in "/scratch/me:50GB". ` +
			"At a cluster, name a directory that the nodes share.",
		instead: map[Kinds]string{
			ForCloud: "remove the key, because files are deleted with their instance",
			ForLocal: "remove the key, because this machine always caches packages",
		},
		read: readCache,
	},
	{
		Name:    "keep_data",
		Type:    Text,
		Example: "here",
		Choices: []string{"anywhere", "here"},
		Default: "anywhere",
		For:     forAll,
		Doc:     `With "here", the files, results and checkpoints of this site are sent only to your machine, never to another site. A command that contradicts this is refused.`,
		read:    func(f *siteField, s *Site) { s.DataStaysAtSite = f.choice() == "here" },
	},
	{
		Name:    "bandwidth",
		Type:    Text,
		Example: "50MB/s",
		Default: "no limit",
		For:     forAll,
		Doc:     "The highest rate at which your files and packages are sent to the site, and from it to other sites.",
		read:    func(f *siteField, s *Site) { s.Bandwidth = bounded(f, "50MB/s", policy.ParseRate) },
	},
	{
		Name:    "hub",
		Type:    Text,
		Example: "none",
		Choices: []string{"auto", "none", "public"},
		Default: "auto",
		For:     ForLocal | ForHost | ForCluster,
		Doc:     `With "none", a hub starts on the login host only to deliver results that wait there. With "public", a cluster never has a hub, and its pilots connect to a public hub. Results are then lost if a pilot ends before your machine has downloaded them.`,
		instead: map[Kinds]string{ForCloud: "remove the key, because the hub always runs on the first instance"},
		read: func(f *siteField, s *Site) {
			hub := f.choice()
			s.NoHub = hub == "none" || hub == "public"
			s.UsesPublicHub = hub == "public"
		},
	},
	{
		Name:     "hub_cpu",
		Type:     Text,
		Example:  "10%",
		Default:  "no limit, at the lowest priority",
		For:      ForHost | ForCluster | ForCloud,
		Doc:      "The share of one core that the hub may use, at least 5%.",
		needsHub: true,
		read:     readHubCPU,
	},
	{
		Name:     "hub_bandwidth",
		Type:     Text,
		Example:  "10MB/s",
		Default:  "no limit",
		For:      ForHost | ForCluster | ForCloud,
		Doc:      "The highest rate at which the hub relays data, in both directions together.",
		needsHub: true,
		read:     func(f *siteField, s *Site) { s.HubBandwidth = bounded(f, "10MB/s", policy.ParseRate) },
	},
	{
		Name:     "public",
		Type:     AddressOrBoolean,
		Example:  "head.example.org:7420",
		Default:  "false",
		For:      ForHost | ForCluster | ForCloud,
		PerSite:  true,
		Doc:      "Let pilots and hubs of other sites connect to this site's hub at HOST:PORT. The hub listens on that port on all addresses of its host. For a cloud, write true: its hub listens at port 7420 of the first instance.",
		needsHub: true,
		read:     (*siteField).public,
	},
	{
		Name:    "queue",
		Type:    Text,
		Example: "short",
		Default: "the scheduler's default queue",
		For:     forQueues | ForKubernetes,
		Doc:     "The queue (in Slurm, the partition) to which pilots are submitted.",
		read:    func(f *siteField, s *Site) { s.Queue = f.name("short") },
	},
	{
		Name:    "account",
		Type:    Text,
		Example: "physics",
		Default: "your default account",
		For:     forQueues,
		Doc:     "The account or project that the scheduler charges.",
		read:    func(f *siteField, s *Site) { s.Account = f.name("physics") },
	},
	{
		Name:    "constraint",
		Type:    Text,
		Example: "haswell",
		Default: "any node",
		For:     forQueues | ForKubernetes,
		Doc:     "The features that nodes must have, in the scheduler's syntax.",
		instead: map[Kinds]string{ForLocal | ForHost: `list the hosts in "hosts"`},
		read:    func(f *siteField, s *Site) { s.Constraint = f.expression("haswell") },
	},
	{
		Name:    "shape",
		Type:    Text,
		Example: "single",
		Choices: []string{"array", "single", "multi"},
		Default: "array",
		For:     forQueues,
		Doc:     `How pilots are submitted: as one job array ("array"), as one job each ("single"), or as one job of many nodes ("multi").`,
		read:    func(f *siteField, s *Site) { s.Shape, _ = gat.ParseShape(f.choice()) },
	},
	{
		Name:    "exclusive",
		Type:    Boolean,
		Example: "true",
		Default: "false",
		For:     forQueues,
		Doc:     "Request whole nodes, which no other job shares.",
		read:    func(f *siteField, s *Site) { s.Exclusive = f.boolean() },
	},
	{
		Name:    "native",
		Type:    Lines,
		Example: "--qos=low",
		Default: "none",
		For:     forQueues,
		Doc:     "Extra flags for the scheduler's submit command, which follow Zorilla's own. For Globus GRAM these are RSL attributes.",
		read:    func(f *siteField, s *Site) { s.Native = f.flags() },
	},
	{
		Name:    "shared",
		Type:    Text,
		Example: "/home/me/zorilla",
		Default: "detected",
		For:     ForCluster,
		Doc:     `A directory that the login node and the compute nodes share, in which results wait and from which pilots start. Without it, results wait in a scratch directory or $SCRATCH on a network file system, or else in your home directory, which takes at most 1 GB. The value "none" forbids that. OAR and custom dialects need such a directory.`,
		instead: map[Kinds]string{ForLocal | ForHost: `choose the directory with "scratch"`},
		read:    func(f *siteField, s *Site) { s.Shared = f.shared() },
	},
	{
		Name:    "queue_timeout",
		Type:    Duration,
		Example: "30m",
		Default: "10m",
		For:     forQueues | ForKubernetes,
		Doc:     "Zorilla stops using the site when the scheduler has held or rejected its jobs for this long. Ordinary waiting in the queue does not count. A request that is rejected for its content fails at once.",
		read:    func(f *siteField, s *Site) { s.QueueTimeout = f.time(10 * time.Second) },
	},
	{
		Name:    "max_core_hours",
		Type:    Number,
		Example: "500",
		Default: "no limit",
		For:     forQueues | ForKubernetes,
		Doc:     "The most core hours that all pilots of a run or session may use together.",
		instead: map[Kinds]string{ForLocal | ForHost: `limit the time of pilots with "walltime"`},
		read:    func(f *siteField, s *Site) { s.MaxCoreHours = f.amount() },
	},
	{
		Name:    "max_cost",
		Type:    Number,
		Example: "20",
		Default: "the value of --max-cost, or Zorilla asks",
		For:     ForCloud,
		Doc:     "The most US dollars that a run may spend at this site. Zorilla asks before it spends any, unless --max-cost is given.",
		read:    func(f *siteField, s *Site) { s.Cloud.MaxCost = f.money() },
	},
	{
		Name:    "type",
		Type:    List,
		Example: "c7i.large,c7g.large",
		Default: "the cheapest x86-64 types that fit the job",
		For:     ForCloud,
		Doc:     "The instance types that may be rented.",
		read:    func(f *siteField, s *Site) { s.Cloud.Types = f.texts("c7i.large", true) },
	},
	{
		Name:    "price",
		Type:    Number,
		Example: "0.1",
		Default: "Amazon's price list, or a built-in table",
		For:     ForCloud,
		Doc:     "The price of one instance in US dollars per hour. It requires type.",
		read:    func(f *siteField, s *Site) { s.Cloud.Price = f.money() },
	},
	{
		Name:    "spot",
		Type:    Boolean,
		Example: "true",
		Default: "false",
		For:     ForCloud,
		Doc:     "Rent spot instances, except for the first instance. If none is available, Zorilla rents on-demand instances.",
		read:    func(f *siteField, s *Site) { s.Cloud.Spot = f.boolean() },
	},
	{
		Name:    "lifetime",
		Type:    Duration,
		Example: "4h",
		Default: "--walltime plus 15m, or 4h",
		For:     ForCloud,
		Doc:     "The longest time that an instance runs, at most 30 days. It is shortened if the spending limit requires that. Without this key, spare money extends the lifetime of the hub's instance up to the lease.",
		read:    func(f *siteField, s *Site) { s.Cloud.Lifetime = f.time(time.Minute) },
	},
	{
		Name:    "idle",
		Type:    Duration,
		Example: "3m",
		Default: "3m, or the --idle of a session",
		For:     ForCloud,
		Doc:     "An instance is terminated after this long without work.",
		read:    func(f *siteField, s *Site) { s.Cloud.Idle = f.time(MinLease) },
	},
	{
		Name:    "traffic",
		Type:    Bytes,
		Example: "2GB",
		Default: "what a fifth of the spending limit buys",
		For:     ForCloud,
		Doc:     "The amount of data that each instance may send to the internet.",
		read:    func(f *siteField, s *Site) { s.Cloud.Traffic = f.size() },
	},
	{
		Name:    "image",
		Type:    Text,
		Example: "ami-0123456789abcdef0",
		Default: "the newest Debian 13 image, or Amazon's Deep Learning Base image for GPUs; debian:stable-slim on Kubernetes",
		For:     ForCloud | ForKubernetes,
		Doc:     "At a cloud, the machine image, which must be Linux with cloud-init and free of charge. On Kubernetes, the container image of the pilots.",
		instead: map[Kinds]string{ForLocal | ForHost | forQueues: "to run a job in a container, use --image"},
		read: func(f *siteField, s *Site) {
			if image := f.name("ami-0123456789abcdef0"); s.Kind.MakesHosts {
				s.Cloud.Image = image
			} else {
				s.Image = image
			}
		},
	},
	{
		Name:    "subnet",
		Type:    List,
		Example: "subnet-0123456789abcdef0",
		Default: "the subnets of the default network",
		For:     ForCloud,
		Doc:     "The subnets in which instances start. Unless private is set, they must have a route to an internet gateway.",
		read:    func(f *siteField, s *Site) { s.Cloud.Subnets = f.texts("subnet-0123456789abcdef0", true) },
	},
	{
		Name:    "allow",
		Type:    List,
		Example: "203.0.113.0/24",
		Default: "your machine's public address, or all private addresses with private",
		For:     ForCloud,
		Doc:     "The IPv4 addresses or networks from which instances accept logins.",
		read:    func(f *siteField, s *Site) { s.Cloud.Allow = f.networks() },
	},
	{
		Name:    "security_group",
		Type:    List,
		Example: "sg-0123456789abcdef0",
		Default: "a new group for each run",
		For:     ForCloud,
		Doc:     "Existing security groups for the instances. They must admit SSH from your machine or the jump host, and all traffic between instances.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Firewalls = f.texts("sg-0123456789abcdef0", true) },
	},
	{
		Name:    "private",
		Type:    Boolean,
		Example: "true",
		Default: "false, or true with jump",
		For:     ForCloud,
		Doc:     "Give instances no public address, and log in to their private address, for example over a VPN.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Private = f.boolean() },
	},
	{
		Name:    "jump",
		Type:    Text,
		Example: "me@bastion.example.org",
		Default: "none",
		For:     ForCloud,
		Doc:     "The SSH host through which Zorilla reaches the private addresses of instances. It is logged in to with your own keys and SSH settings.",
		read:    func(f *siteField, s *Site) { s.Cloud.Jump = f.jumpHost() },
	},
	{
		Name:    "tags",
		Type:    List,
		Example: "project=climate,cost-centre=4711",
		Default: "none",
		For:     ForCloud,
		Doc:     "Additional tags for the instances, disks and other resources that a run creates, each as KEY=VALUE.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Labels = f.labels() },
	},
	{
		Name:    "encrypted",
		Type:    Boolean,
		Example: "true",
		Default: "the account's default, or true with kms_key",
		For:     ForCloud,
		Doc:     "Encrypt the disks of the instances.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Encrypted = f.boolean() },
	},
	{
		Name:    "kms_key",
		Type:    Text,
		Example: "alias/lab",
		Default: "the account's default key",
		For:     ForCloud,
		Doc:     "The ID, alias or ARN of the key that encrypts the disks.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Key = f.name("alias/lab") },
	},
	{
		Name:    "role",
		Type:    Text,
		Example: "lab-s3-reader",
		Default: "none",
		For:     ForCloud,
		Doc:     "The name or ARN of an instance profile. Workers can use its role, for example to read from S3 without keys.",
		read:    func(f *siteField, s *Site) { s.Cloud.Rules.Role = f.name("lab-s3-reader") },
	},
	{
		Name:    "profile",
		Type:    Text,
		Example: "lab",
		Default: "the default profile",
		For:     ForCloud,
		Doc:     "The profile in ~/.aws whose credentials are used.",
		read:    func(f *siteField, s *Site) { s.Cloud.Profile = f.name("lab") },
	},
	{
		Name:    "endpoint",
		Type:    Text,
		Example: "https://cloud.example.org:8773",
		Default: "Amazon's endpoint for the region",
		For:     ForCloud,
		Doc:     "The address of another provider's EC2 API. It requires allow, type, price and image.",
		read:    func(f *siteField, s *Site) { s.Cloud.Endpoint = f.name("https://cloud.example.org") },
	},
}

// minHubCPU is the lowest value of hub_cpu, in thousandths of a core. With less, a hub on a busy host spends most of its
// allowance on waking up.
const minHubCPU = 50

func readHubCPU(f *siteField, s *Site) {
	s.HubCPU = bounded(f, "10%", policy.ParseCPU)
	if s.HubCPU > 0 && s.HubCPU < minHubCPU {
		f.errorf("%s leaves the hub almost no time for transfers", policy.FormatCPU(s.HubCPU))
		f.hintf("allow at least %s, and limit the transfers with hub_bandwidth", policy.FormatCPU(minHubCPU))
	}
}
