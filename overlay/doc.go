// Package overlay is the peer-to-peer network of a session. The code is in the packages below it:
//
//	wire       messages and identities
//	ca         certificates and admission
//	transport  sockets, TLS, streams, and requests on streams
//	member     one node's view of the session; it composes the next five
//	routing    routes over hubs
//	liveness   the failure detector
//	gossip     peer sampling
//	vivaldi    network coordinates
//	flood      the search for free slots
//	sim        the simulation kernel
//	hostile    a hostile peer for tests
//
// This comment has the glossary and the security model of the whole system. Each rule is followed
// by the tests that check it, and a test verifies that they exist.
//
// # Glossary
//
// Each term has one meaning in code, flags, events and prose:
//
//	site            a source of machines, reached by one login or API
//	backend         the adapter for one kind of middleware; a dialect knows the commands of one batch scheduler
//	session         one overlay with its certificate authority (CA), sites, jobs and ledger
//	node, peer      any member of the overlay: launcher, hub or pilot
//	launcher        the node on the user's machine; it has the user's logins
//	hub             a node that relays for others, usually on a site's login node
//	public hub      a hub that pilots of other sites may connect to, at an address in the sites file;
//	                with --listen, the launcher is one
//	pilot           our agent on a remote machine; it offers slots
//	guest           a machine whose owner has joined the session by invitation; it is one pilot, and a site of its own
//	slot            room for one worker on a pilot
//	command         the program to run: one of the user's files, or a program that each site has
//	job             a program with its files and resource request
//	project         the directory in which a command is started; it is sent with the job
//	worker          one process of a job; it has a rank, starting at 0
//	work directory  the directory in which a worker runs; it does not confine the worker
//	sweep           a job whose workers run independent tasks, one after another
//	task            one run of a sweep's program with its own arguments; it has an index, starting at 0
//	number          the user's name for a task: the value from --array, or its position, starting at 1
//	job script      a script with directives such as #SBATCH; its Slurm "tasks" are called processes here
//	batch           tasks that are assigned to a pilot together
//	bundle          the results of one worker, or of tasks that ended at about the same time on one pilot
//	result set      the files of one bundle, on their way to the launcher
//	attempt         one start of a worker or task; only the newest counts
//	primary         the node that manages a job, normally the launcher
//	manager         a hub or pilot that is the primary of a job while the launcher is away
//	mandate         a launcher's signed permission for the nodes of one site to manage a job
//	partition       the tasks that one site's manager may assign
//	partner         another site with which a manager exchanges tasks; a task that has moved is a loan
//	quota           the number of a pilot's slots that one job may use
//	advert          a primary's request for slots
//	claim, grant    a pilot's answer to an advert; the primary's answer to a claim
//	roster          the table of where each worker of a job runs
//	membership      the workers of a job as its program sees them, with elections and signals
//	pool            the Python executor that runs function calls on workers
//	reverse port    a port of the user's machine that workers reach at localhost (--share)
//	packages        the dependencies in a job's lock file, installed once on each host
//	artefact        a file that packages are installed from, such as a wheel
//	manifest        the list of a file set, with digests
//	chunk           a part of a file, named by its digest
//	snapshot        a copy of a job's inputs, or of a running program's files, at one moment
//	swarm           the pilots that fetch one file set from each other; its origin has all of it
//	piece           the chunks that travel together in a swarm
//	importer        a member of a swarm that fetches pieces from outside its site
//	ledger          the record of every remote resource, written before the resource is created
//	saved state     what a launcher writes to disk, so that a later launcher can take over; only its types are called Saved
//	restart files   the files that a worker had changed when it was stopped; its next attempt starts with them
//	held            of a result: it has a record on a disk of its site, until the launcher has stored it
//	lease           how long a remote resource lives without contact
//	carrier         one connection between two processes, with many streams on it
//	link            the control channel between two nodes
//	stream          a byte stream between two nodes, over any number of hubs
//	lane            a separate connection for one stream that carries much data
//	ticket          a secret that opens one lane, or gives access to one snapshot
//	hole punch      two nodes connect to each other at the same time, to get a path without a hub
//	datagram        a small message that hubs forward and may lose
//	flood           to send a message to all neighbours, each of which does the same
//	probe           a measurement of the round-trip time to a node
//	card            a node's signed description of itself
//	place           a hub with its pilots, as a location for workers
//	token           the secret with which a process joins a session
//	guard           the process that kills a worker's processes when the worker or its pilot ends
//	holder          a node that has a file set; a hub holds copies of the results that the launcher lacks
//	growth          the submission of more pilots to a site's queue by its hub
//
// # Trust
//
// A launcher runs on the user's machine and has the user's logins. A hub runs on a site's login
// node and relays. A pilot runs on a host of a site and starts workers there. The other parties are
// the workers' programs, other users of the same hosts, and strangers in the network.
//
// A session belongs to one user. The sites of a job are trusted with its results and its progress. They get no
// other file, run no other program, and cannot replace a result that has been delivered. This holds against an
// attacker who is root at a site. Guests are trusted less.
//
// A site can always return wrong results, so no rule exists only to stop it from claiming or stalling the tasks of
// another site.
//
// # Rules
//
// A node needs a token to join a session. Every node checks the certificate of each peer, and takes
// the peer's role and site from it. Certificates are checked against the CA's clock. A hub can
// admit only pilots, and only to its own site. The public address of a hub accepts only nodes that
// the launcher itself has admitted, and join requests for the launcher.
//
//	overlay/ca TestJoinRefused
//	overlay/ca TestReplayedJoin
//	overlay/ca TestHubSigner
//	overlay/transport TestForgedCertificates
//	overlay/transport TestPublicHub
//	overlay/transport TestPublicHubCrowded
//	launcher/e2e/hosts TestStrangers
//
// A peer names the addresses that a node dials for a hole punch, but no loopback address and no
// privileged port. A node dials its loopback interface only for a peer that proves to share it. It sends
// one random preamble there, and no more unless the peer itself answers.
//
//	overlay/transport TestHostileCandidates
//	overlay/transport TestLoopback
//	overlay/transport TestLoopbackIsNotForged
//
// If the direct link between two hubs breaks, both repeat the hole punch that has made it, for at most 16 hours. They
// use no other port or address, and connect only to each other. No other node does that.
//
//	overlay/transport TestHubsRestoreTheirLink
//	overlay/transport TestRestoringIsBounded
//	overlay/transport TestRestoringAcceptsOnlyThePeer
//	overlay/transport TestOnlyBrokenHubLinksAreRestored
//
// Streams through hubs are encrypted end to end. Every flooded or forwarded message is signed by
// its author: adverts, ends of jobs, tables of free slots, death notices, links between hubs, and
// cards. A hub can drop these messages, but can change only their next recipient. A peer that
// forges signatures gets at most one verified per second.
//
//	overlay/transport TestTamperingHubIsDetected
//	overlay/ca TestRefusedCards
//	overlay/wire TestSigned
//	pilot/core TestForgeriesCostLittle
//	pilot/core TestForgedTables
//
// A pilot runs programs only for a launcher, or for a node of the site that a launcher's signed mandate
// names. The mandate fixes the job, its command, environment and files, and the sites at which it
// may run. For each of them it has the number of workers and the expiry time.
//
//	pilot/core TestOnlyLaunchersLead
//	pilot/core TestGrantsAreBound
//	pilot/core TestReplayedMandate
//	pilot/internal/roster TestForgedRoster
//	pilot/daemon TestRogueMember
//
// A manager has none of the user's keys, SSH agents, proxies or cloud credentials. Until the lease
// ends, it can start and stop the job's workers: those of a sweep at its own site, and those of a gang
// at the sites that reach each other. A hub submits pilots with the launcher's own script, up to the
// number in its own mandate. A manager cannot end the job, extend the lease or have good results
// removed. A hub receives the job's inputs before its site has workers.
//
// A manager gives the pilots of another site only the inputs whose digests the launcher has signed.
// Packages and restart files come from the pilot's own site. The manager learns the exit status of those
// workers, but neither the names nor the digests of their files. Each hub counts the workers of its
// site, and has those over its limit killed.
//
//	pilot/core TestPowersAcrossSites
//	pilot/core TestSiteEnforcesItsLimit
//
// The launcher accepts newer workers from any site that has a mandate, unless the rank has succeeded. In a sweep,
// it accepts the result of an unfinished task from any site at which the job may run, because a manager may have
// assigned or borrowed that task. The results of a gang come from one run; see package pilot/core/job.
//
//	pilot/core TestExcludedSiteAfterTakeOver
//	pilot/core TestOnlyLaunchersAppoint
//	pilot/core TestPilotFollowsOnlyValidManager
//	pilot/core TestPowersOfAManager
//	pilot/core/sweep TestResultsOfBorrowedTasks
//	pilot/hub/internal/grow TestMandatedPilots
//	pilot/sim TestGangNights
//	pilot/sim TestLauncherInTheMinority
//
// The delivered result of a successful worker or task is final. No report, live file or checkpoint replaces it,
// not even after "zorilla attach" has taken the job over.
//
//	pilot/core TestNewerAttemptAfterTakeOver
//	pilot/core/sweep TestDeliveredResultIsFinal
//	pilot/core TestAttachKeepsRecordedWorkers
//	launcher/runner/follow TestLateRestartMovesNoResult
//
// Managers lend each other tasks, but only among the partners that the launcher has named in their appointments.
// Those are sites that may run the sweep and reach each other, and never guests. A loan has only indices into the
// signed table. A manager accepts tasks only in answer to its own request, and runs them within its own mandate.
// No results move.
//
//	pilot/core/sweep TestHostileLender
//	pilot/sim TestPartners
//
// Only a node that may start workers can stop them, renew their lease and end their job. The
// departure of a node can be reported by the node itself, its hub, its site or a launcher. Any
// other node can only report that a connection ended as if the process had been killed. A launcher
// ignores that, and so does any node to which the subject still answers.
//
//	pilot/core TestOnlyThePrimaryEnds
//	pilot/core TestEndBeforeTheJob
//	pilot/core TestDeathReportsNeedAuthority
//	overlay/member TestFalseDeathReport
//
// The number of workers at a site is limited, whatever its pilots offer. The limit is the number of
// slots that the launcher requested there. Without a request it is the number of cores found by the
// first survey of the host, or that the scheduler reports for its largest node.
//
//	pilot/core TestSiteAllotmentLimitsWorkers
//	pilot/core TestLyingPilot
//	launcher/runner TestQueueClaims
//
// Unless a pilot has worked for another primary, only the results of its own attempts count. It accepts tasks only
// from the primary of a job for which it has workers.
//
//	pilot/core/sweep TestClaimedResults
//	pilot/core TestTasksOnlyFromPrimary
//
// The inputs of a job go only to pilots that were granted workers of it. The workers' results go
// only to the job's primary. The launcher accepts a worker's output only from the node that runs
// that rank. It accepts files only if --return matches them and the disk has room. It writes
// nothing outside the worker's directory or through a link.
//
//	pilot/daemon TestRogueMember
//	staging/swarm TestPiecesOnlyWithGrant
//	staging TestResultsAreBounded
//	staging TestResults
//
// The roster of a job goes only to pilots that were granted workers of it. Only these pilots can
// connect to the job's workers. A pilot connects only on behalf of its own workers, and only to
// ports that a worker has bound.
//
//	pilot/network TestOnlyWithGrant
//	pilot/network TestSockets
//
// Live files and checkpoints are accepted only from the node that runs their attempt, and only if
// the job's globs match them. Only a launcher can order a hub to accept checkpoints. The hub accepts
// and returns them only for pilots of its own site. A checkpoint that a hub reports counts as written at
// the hub's site. It may belong to an attempt that the launcher does not know, which a manager has started.
// The launcher also sends a hub the checkpoints of waiting tasks, if they may be restored at its site.
//
//	launcher/internal/checkpoints TestDeliverable
//	staging/replica TestSuppliedCheckpointStaysForeign
//	staging/replica TestNoDepotAtAnotherSite
//	launcher/internal/checkpoints TestAcceptsOnlyAuthorizedDeposits
//	staging/replica TestStrangers
//	staging/snapshot TestHostileVersions
//
// Files that a stopped attempt saved are restored only at the site that wrote them, as the
// certificates of the two pilots name it. A checkpoint from another site does not replace the
// job's inputs. No restored entry is a link that leads out of the worker's directory, or is
// written through a link. Links that lead out of an input from a site are made at that site only.
//
//	pilot/core/job TestSavedFilesStayAtTheirSite
//	staging/snapshot TestRestoreHostileCheckpoint
//	staging TestShareConfined
//
// A pilot can hand its workers' results only to the hub of its own site. A primary
// accepts such results only from a hub of that pilot's site.
//
//	pilot/daemon TestKeepsForItsSite
//	pilot/core/job TestHubHoldsResultsOnlyForItsSite
//
// Each kind of stream has a list of the roles that may open it, in package transport. Only a
// launcher can make a hub listen, connect to other hosts, submit jobs to the site's scheduler, send
// its log, export files of its host, or write an output directory there. Exported files go to any
// node that knows a secret key, which is in the grants of their job. For a task's own file, the node
// also needs the launcher's proof of its path. Results enter that directory
// on a launcher's request, or from the pilots of the hub's own site.
//
//	overlay/transport TestRolesThatMayOpenStreams
//	pilot/daemon TestOnlyLaunchersAsk
//
// Only a launcher can open a shell beside a worker, or connect to its ports. In a job whose command
// runs once, the pilot of worker 0 can run commands in the other workers. A pilot can reach only
// the reverse ports of jobs that have granted it workers.
//
//	pilot/daemon TestRogueMember
//	pilot/daemon TestOnlyWorkerZeroCommands
//	launcher/runner TestServePilot
//	pilot/access TestFromOwnUser
//
// A valid message of the wrong kind ends its stream, and has no other effect.
//
//	pilot/daemon TestWrongKinds
//	launcher/runner TestWrongKinds
//	overlay/hostile TestEveryReaderIsTested
//
// # Guests
//
// A guest belongs to another person, so guest and session are protected from each other.
//
// An invitation admits its number of guests until it expires or is revoked. Only the launcher admits a
// guest, and only as a pilot of a new site. Both must have the same version of the protocol.
//
//	overlay/ca TestGuestRefused
//	overlay/ca TestGuestsRaceForOneToken
//
// These rules protect the guest's owner from the launcher and from all other nodes.
//
// A guest refuses the jobs that it cannot confine: those with --bind, --allow-network, the host's network,
// MPI, a virtual machine, or packages that are used in place. Each field that a launcher sends for a job
// has a recorded rule. With --trust the sandbox may be weaker or absent, but the refusals remain.
//
//	pilot/daemon TestGuestRefusesJobs
//	pilot/executor TestGuestFields
//	pilot/isolation TestAllCombinations
//	pilot/executor TestSandboxContents
//
// A guest's sandbox has only the job's files, the system directories and the job's own GPUs. No path,
// variable or link of a job adds to that. Workers get none of the owner's variables, and no login shell runs.
// Sockets, and files that not all users can read, are hidden in /etc, /opt and /usr/local. The guest
// searches for them once, when it starts. A job can still learn whether a path of the owner exists.
// Its /proc hides the owner's processes, keys and input devices, but has the host's counters, such as /proc/stat.
//
//	pilot/daemon TestGuestHidesOwnersFiles
//	pilot/daemon TestGuestMountsNothingOfOtherJobs
//	pilot/daemon TestGuestHidesHostsProc
//	pilot/enter TestSandboxStartsInNoDirectoryOfHost
//	pilot/enter TestSandboxCannotExecuteHelper
//	pilot/executor TestPrivateFiles
//	pilot/executor TestSharedDevices
//
// Every step that installs packages or unpacks an image runs in the sandbox. The pilot runs no program of
// the job itself. It reads and removes no file through a link that leads out of the job's directories.
//
//	pilot/daemon TestGuestConfinesInstallers
//	pilot/executor TestTaskTableBelowLink
//	pilot/executor/inventory TestReadWithin
//	staging TestResetRemovesNothingThroughLinks
//	staging TestResetMovesNothingThroughLinks
//	staging TestChangesFollowNoLink
//	staging TestRunningProcessCannotRedirect
//	staging/snapshot TestScanListsNothingThroughLinks
//	pilot/executor/runtimes TestPreferredJavaIsNotRun
//
// The pilot waits for no named pipe of a job, and limits the size of the job's files that it holds in memory. It
// leaves if its own memory exceeds the guest's limit nevertheless.
//
//	pilot/daemon TestGuestReadsOnlySmallFiles
//	pilot/daemon TestGuestLeavesAboveItsMemory
//	pilot/executor/install TestInstallerForgesReady
//	staging/disk TestOpenRegular
//	staging/disk TestRemoveBelowNamedPipe
//	staging/disk TestReplacedDirectories
//
// A guest connects only to the addresses in its token. It accepts no connection, relays for no node, and
// publishes no local address. Forwarded and shared ports end in a worker's own network namespace. A guest
// opens no shell, sends no log, and holds no results or checkpoints for later. A sandbox gets no socket of the
// host's network namespace.
//
//	pilot/daemon TestGuestServesOnlyItsWorkers
//	pilot/daemon TestGuestHidesHostsNetwork
//	pilot/daemon TestGuestDialsNoPeer
//	overlay/transport TestNoRelay
//
// Within these rules a guest runs images and packages, and reaches a job's network and swarm through hubs.
//
//	cmd/zorilla TestConfinedGuest
//	pilot/daemon TestGuestInSwarm
//
// A guest uses its token only if its host has the strongest sandbox, or if its owner has said --trust.
//
//	pilot/guest TestCheckSandbox
//	pilot/guest TestCheckSystem
//
// The owner sees each program that a job starts. The launcher's texts cannot control the owner's terminal,
// forge a line, or flood it.
//
//	pilot/guest TestRecorder
//	pilot/guest TestRecorderIsBounded
//	cmd/zorilla TestGuestView
//
// The owner can leave within seconds, whatever the launcher does.
//
//	pilot/guest TestUnresponsivePilotIsKilled
//	pilot/guest TestStayPacesPilots
//
// All jobs together stay within the guest's limits. The pilot and its workers are pinned to the guest's cores.
// A sandbox cannot change its cores or raise its priority, and lacks the system calls that hide memory or
// allocate disk space at once. Memory, disk space, threads and process sessions are polled, and the jobs that
// use most are evicted. Package pilot/internal/quota lists what the polls miss. All bytes on the guest's
// connections count against its bandwidth.
//
//	cmd/zorilla TestScripts
//	pilot/daemon TestGuestKeepsLimits
//	pilot/daemon TestGuestLimitsJobNetwork
//	pilot/core TestScenarios
//	pilot/enter TestLimits
//	pilot/internal/quota TestCheck
//	pilot/internal/quota TestShortage
//	pilot/internal/quota TestFiles
//	pilot/internal/quota TestDiskLoss
//	pilot/internal/quota TestProcesses
//	overlay/transport/throttle TestConn
//
// With --when-idle, workers run at idle priority. They are killed within 5 s when the owner's programs keep
// needing the processor. The scripts for these rules are guest_limits.txt and guest_when_idle.txt, and the
// scenarios are evict.txt and pause.txt.
//
//	pilot/host/load TestOwner
//
// These rules protect the session from a guest, in addition to the rules for any site.
//
// A guest gets only jobs with --guests. It sees no advert of another job, and its messages about one are
// answered as if the job did not exist. A job that would let its sites run code on the user's machine
// needs --trust-guests: a Python pool, "zorilla slurm", "--out ." and --share.
//
//	pilot/core TestJobWithoutGuestsIgnoresGuest
//	launcher/workload TestTrustingGuestsNeedsConsent
//	launcher/workload TestPoolWithholdsSecretsFromGuests
//
// A guest takes no part in gossip, routing, the tables of free slots or the detection of other nodes'
// failures. No node punches a hole to a guest, so a guest neither learns addresses in that way nor chooses
// any that a node dials. The roster of a job shows a guest the names of sites and hosts, but no addresses.
// A guest's host name is reduced to harmless characters.
//
//	pilot/core TestHubIsolatesGuest
//	overlay/transport TestNoPunchWithGuest
//	pilot/internal/roster TestGuestGetsNoAddresses
//	pilot/core TestGuestNameIsPlain
//
// No other site depends on a guest. A guest is never a manager or a holder of checkpoints, and it exchanges
// pieces only with other guests. It cannot make a hub store results or checkpoints. Its checkpoints are
// restored elsewhere only with --trust-guests.
//
//	pilot/core TestGuestIsNoManager
//	staging/replica TestNoDepotAtAnotherSite
//	staging/swarm/internal/picker TestGuestsHaveTheirOwnSwarm
//	overlay/transport TestStreamsClosedToGuests
//	launcher/internal/checkpoints TestGuestCheckpointStaysAtGuest
//
// A guest gets at most 256 workers of a job, and one new worker a second after the first 1,024. A guest at
// which workers do not start or get lost is excluded from the job, also if it joins again, and the job
// waits for other sites. All guests share one quota of warnings.
//
//	pilot/core TestGuestWorkersAreBounded
//	pilot/core TestGuestCannotEndJob
//	launcher/record TestGuestsShareOneQuota
//
// While the user's own sites can run a sweep, guests can neither fail nor stall it. They leave one rank to
// those sites. A task that fails at a guest runs again there. So does a task that a guest has had for a
// minute plus ten times the usual duration, and the first result counts. After a takeover, a guest's
// reports about earlier tasks are ignored.
//
//	pilot/core/sweep TestHostileGuestCannotSpoilSweep
//	pilot/core/sweep TestGuestRacesBackup
//	pilot/core TestGuestLeavesOneRank
//	pilot/core TestOverdueTaskGetsWorker
//	pilot/core/sweep TestGuestCannotClaimTasksByRejoining
//
// A guest that runs a worker of a parallel job can still fail that job or keep it running. It can also
// connect to the job's other workers. Like any site, a guest can fill the user's disk with results.
//
// A guest has one node at a time, and a revoked guest has none. The launcher sends that list to all hubs and
// pilots, which then refuse the guest's other nodes although their certificates are valid. A hub closes
// their connections within a second. A launcher that takes the session over keeps the list.
//
//	launcher/session TestRevokedGuestStaysOut
//	launcher/session TestGuestHasOneNode
//	launcher/session TestNextLauncherKeepsTheGuests
//	overlay/member TestExpulsionReachesAllNodes
//	overlay/member TestOnlyLauncherExpels
//	overlay/transport TestExpelledGuestIsRefused
//
// A guest can delay the end of the session by at most two seconds.
//
//	launcher/session TestGuestCannotDelayTheEnd
//
// # Limits
//
// A site chooses the sizes and counts of the data that it sends. The launcher bounds each of them:
//
//	message            256 KiB; 1 KiB for each human-readable text in it
//	compressed block   64 KiB before and 128 KiB after decompression
//	manifest           16 MiB, and 2^20 files and chunks
//	set of results     5 million entries, 256 levels, 512 MiB of paths, 4 TiB of holes
//	disk               free blocks and inodes; directories and empty files count too
//	live files         100,000 files in 100,000 directories, 256 levels, 4 TiB of holes
//	checkpoint         the same; all stored versions take at most half of the free disk
//	warnings, notes    500 for each site, then one a minute; 8 KiB each
//	changes of pilots  50,000 for each site, then one a second
//	events file        256 MiB, beside the start, the end and the results of tasks
//	log of a hub       64 KiB
//
// The launcher never reads or copies the holes of a sparse result, where the file system
// reports them. A program's output is bounded by the disk only, as it is in a local run.
// Results have no permission that the umask of the user's command removes, and no setuid
// or setgid bit.
//
//	overlay/wire TestManifestBomb
//	staging TestHostileSizes
//	staging/disk TestSparse
//	launcher/record TestEventsOfASiteAreBounded
//
// Each peer has its own quota of open streams at a node, with separate room for results. A node that
// reaches a limit reports it to the launcher, which warns the user.
//
//	overlay/transport TestStreamQuotas
//	pilot/agent TestStreamQuota
//	pilot/agent TestLimitWhileLauncherIsAway
//
// Connections that have not authenticated are bounded too. A full listener closes the oldest
// connection of the address that has the most, so strangers cannot keep members out. The
// exception is a stranger who shares a member's address and floods the hub with TLS handshakes.
//
//	overlay/transport TestConnPoolPrefersRareSource
//
// # What is not protected
//
// The sites of one MPI job must trust each other: mpirun and its daemons run any command that a peer sends.
//
// A program can do whatever its account may do on its host. It can read the files there, including
// the keys of pilots and hubs that run under the same account. It therefore has the powers of its
// site, as does root on that host. A site can:
//
//   - read the inputs of the jobs that may run there,
//   - return wrong results for any unfinished worker or task of those jobs,
//   - stall those jobs, by claiming work that it does not do,
//   - report that its own nodes are dead, or have free slots,
//   - drop traffic that only its hub can relay,
//   - keep the pilots that its hub serves alive beyond their lease.
//
// The flag --checkpoint trusts the sites with the files that it names: each site of the job can
// choose their content for a later start at any other, the user's machine included. A program
// that runs those files, as with a pickle or a pattern that matches modules, gives each of
// its sites the powers of the others. The same holds for --input SITE:PATH and that site.
//
// Workers of one job reach each other's ports. A program that runs its peers' code, as Dask and
// Ray do, gives each of its sites the powers of the others.
//
// With "--out ." (launcher/results/inplace) results are put into the user's project. Code from another machine
// is held back unless --return names it, but no list of file types is complete: any file is code to a
// program that evaluates it. "--out ." therefore trusts the sites with the files that it puts in place.
// "zorilla slurm" puts code in place too, and so trusts the sites with the user's machine.
//
// A Python pool (launcher/python) is the exception to all these rules. Its results are pickles,
// which run code when they are read. A user who opens a pool trusts each of its sites with the
// user's machine, and therefore with all other sites.
//
// If neither the sites file nor the scheduler limits the cores of a pilot in a queue, the pilot
// gets a worker for every slot that it offers.
//
// Nothing protects a session from its launcher, or from anyone who can read the user's files on the
// launcher's machine. While a sweep runs remotely, these files include the key of the session's CA,
// so that another launcher can take over.
package overlay
