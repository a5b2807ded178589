// Package overlay is the network of a session: the folders below it hold its
// parts, this text its words, and who may do what to whom in it. A test holds that
// the tests which are named here exist.
//
// # Glossary
//
// One word means one thing, in code, flags, events and prose:
//
//	site          a place to get resources, reached by one login or API
//	backend       the adapter for one kind of middleware; a dialect knows one queueing system's texts
//	session       an overlay with one CA, its members, its jobs, and the ledger of what was made for it
//	node, peer    any member of the overlay: launcher, hub or pilot
//	launcher      the node on the user's machine; it has the user's logins
//	hub           a node that relays for others, usually on a site's head node
//	public hub    a hub that pilots of other sites may call, at an address in the sites file
//	pilot         our agent process on a resource; it offers slots
//	slot          room for one worker on a pilot
//	command       what a user wants run: a file of theirs, or a program that each site has
//	job           a program with its files, wanted size and policy
//	project       the directory that a command is run from, which goes along with it
//	worker        one process of a job; it has a rank, from 0 on
//	sweep         a job whose workers run independent tasks, one after another
//	task          one run of a sweep's program, with arguments of its own; it has an index, from 0 on
//	job script    a script with directives, lines such as #SBATCH; what Slurm calls its tasks are processes
//	number        what the user calls a task by: the one given to --array, or its place from 1 on
//	batch         tasks that a pilot is given together
//	bundle        what some tasks left that ended at about the same time
//	attempt       one start of a rank, or of a task; only the newest counts
//	primary       the node that manages a job
//	manager       a node that is the primary of a sweep at its own site, while the launcher is silent
//	mandate       a launcher's signed word that a node may manage a job
//	share         the tasks that a site's manager hands out
//	advert        a primary's message that it looks for slots
//	claim, grant  a pilot's answer to an advert; the primary's answer to a claim
//	roster        the table of where each worker of a job is
//	pool          the members of a job as its program sees them
//	packages      what a job's lock file names, installed once on each host
//	artefact      a file that packages are installed from, such as a wheel
//	manifest      the list of a file set, with digests
//	chunk         a part of a file, named by its digest
//	swarm         the pilots that fetch one file set from each other; its origin has all of it
//	piece         the chunks that travel together in a swarm
//	importer      a member of a swarm that fetches pieces from outside its site
//	home          the user's machine, where results go
//	ledger        the record of everything made anywhere, written before it is made
//	lease         how long a remote thing lives without a sign of life
//	carrier       one connection between two processes, with many streams on it
//	link          the control conversation of two nodes
//	stream        bytes between two nodes, over as many hubs as it takes
//	lane          a connection of its own for one stream that carries much
//	ticket        the secret that opens a lane, good once
//	hole punch    two nodes call each other at once, to connect without a hub
//	datagram      a small message that hubs pass on and may lose
//	flood         to send a message to all neighbours, each of which does the same
//	probe         a measurement of the round-trip time to a node
//	card          what a node says of itself, signed
//	place         a hub with its pilots, where workers can be
//	token         what a process shows to join; the session's CA makes it
//	guard         the process that ends a worker's processes
//	keeper        the part of a hub that holds results of pilots that had to leave
//	growth        the submission of more pilots to a site's queue by its hub
//	semaphore     a bound on how many do something at once
//
// # Who there is
//
// A launcher runs on the user's own machine and has the user's logins. A hub runs
// on a site's head node and relays; a pilot runs on a host of a site and starts
// workers there. Beside them live the programs of workers, other users of the
// same hosts, and strangers in the network. A session is for one user. Each site
// is trusted with what it was given, and with nothing of the other sites: whoever is root on one
// cluster node must not get further than that site.
//
// # Rules
//
// Nobody joins a session without a token, and everybody checks the certificate of
// whom they talk to: role and site are what the session's CA says, at the CA's
// time. A hub can admit pilots to its own site and nobody else. The public address of
// a hub is open to those only whom the launcher itself has admitted, and to their joins.
//
//	overlay/ca TestJoinRefused
//	overlay/ca TestReplayedJoin
//	overlay/ca TestHubSigner
//	overlay/transport TestForgedCertificates
//	overlay/transport TestPublicHub
//	overlay/transport TestPublicHubCrowded
//	launcher/e2e/hosts TestStrangers
//
// Streams through hubs are encrypted from end to end. What floods, or is passed on
// otherwise, carries its author's signature: adverts, ends of jobs, tables of
// free slots, notices of deaths, links between hubs, cards. A hub can hold them
// back, and change nothing but whom they go to next. A peer that makes up
// signatures has one of them verified each second.
//
//	overlay/transport TestMeddlingHub
//	overlay/ca TestRefusedCards
//	overlay/wire TestSigned
//	pilot/core TestForgeriesCostLittle
//	pilot/core TestForgedTables
//
// A pilot runs programs for a launcher, or for the node that a launcher's signed
// mandate names: with that command, environment and files, for that job, up to
// that many workers and until that time. No other member can have anything run.
//
//	pilot/core TestOnlyLaunchersLead
//	pilot/core TestGrantsAreBound
//	pilot TestRogueMember
//
// A manager has no key, agent or proxy of the user, and nothing that a cloud would take. Its mandate
// counts at its own site only. It can have tasks of the job's table run there, and stop them, until the
// lease ends; a hub submits pilots by the launcher's own script, up to the number in the mandate. It cannot end
// the job, extend the lease or have results removed. Its hub gets the job's inputs before the site has
// workers. Afterwards a site can answer for the tasks that it was given or had in its share. A launcher that
// takes over from a dead one does not know these, and takes any site's result for an open task.
//
//	pilot/core TestWhoAppoints
//	pilot/core TestWhomPilotsFollow
//	pilot/core TestPowersOfAManager
//	pilot/core/sweep TestResultsOutsideTheShare
//	pilot/hub/grow TestMandatedPilots
//
// Only who may start workers can stop them, renew their lease and end their job.
// That a node is gone is its own word, its hub's, its site's or a launcher's; a
// hub is gone when several others have not heard it.
//
//	pilot/core TestOnlyThePrimaryEnds
//	pilot/core TestEndBeforeTheJob
//	pilot/core TestWhoTellsOfDeaths
//	overlay/liveness TestForeignDeaths
//
// A site gets slots' worth of workers for what the launcher has asked for there,
// else for the cores that its first look has seen, or that the largest node has by its
// scheduler's word, whatever pilots offer.
//
//	pilot/core TestAllotted
//	pilot/core TestLyingPilot
//	launcher/runner TestQueueClaims
//
// A pilot can end those tasks of a sweep that it was given, and no others; it takes tasks
// from the primary of a job that it has workers of.
//
//	pilot/core/sweep TestClaimedResults
//	pilot/core TestTasksOfStrangers
//
// Inputs of a job go to pilots that were granted workers of it, and what workers
// leave goes to its primary. At home an output is taken from the node that has
// the rank, files as far as --output names them and there is room, and nothing
// is written outside the worker's directory or through a link.
//
//	pilot TestRogueMember
//	staging/swarm TestPiecesOnlyWithGrant
//	staging TestResultsAreBounded
//	staging TestResults
//
// The roster of a job goes to pilots that were granted workers of it. Only these connect to its
// workers, each in the name of its own, and only to ports that a worker has bound.
//
//	pilot/network TestOnlyWithGrant
//	pilot/network TestSockets
//
// Live files and checkpoints are taken from the node that runs their attempt, as far as the job's
// globs name them. Only a launcher has a node hold a checkpoint, or take deposits from the pilots of a job.
// Such a node gets them encrypted; the key goes to pilots with a grant.
//
//	staging/snapshot TestEncrypted
//	launcher/results/checkpoints TestWhoseDepositsCount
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
// A pilot that must leave can give what its workers left to the hub of its site, and to no
// other; a primary takes the word of a hub of the pilot's site for that.
//
//	pilot TestKeepsForItsSite
//	pilot/core/job TestKept
//
// Only a launcher can have a hub listen, connect to other hosts, submit jobs to
// the site's scheduler, show its log, or serve files of its host. These go to whoever knows a
// secret key, which is in the grants of their job.
//
//	pilot TestOnlyLaunchersAsk
//
// Only a launcher gets a shell beside a worker, or a connection to its ports. In a job whose command
// runs once, the pilot of worker 0 can run commands in the other workers. A pilot reaches those
// ports at home that a job shares which has granted it workers.
//
//	pilot TestRogueMember
//	pilot TestOnlyWorkerZeroCommands
//	launcher/runner TestServePilot
//	pilot/access TestWhoConnects
//
// A valid message of the wrong kind ends its stream, and has no other effect.
//
//	pilot TestWrongKinds
//	launcher/runner TestWrongKinds
//	overlay/hostile TestEveryReaderIsTested
//
// # Limits
//
// A site chooses the sizes and counts of what it sends. The launcher bounds each of them:
//
//	message            256 KiB; a text for people in it 1 KiB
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
// reports them. What a program prints is bounded by the disk only, as it is in a local run.
// Results have no permission that the umask of the user's command removes, and no setuid
// or setgid bit.
//
//	overlay/wire TestManifestBomb
//	staging TestHostileSizes
//	staging/disk TestSparse
//	launcher/record TestEventsOfASiteAreBounded
//
// Connections that have not authenticated are bounded too. A full listener closes the oldest
// connection of the address that has the most, so strangers cannot keep members out. The
// exception is a stranger who shares a member's address and floods the hub with TLS handshakes.
//
//	overlay/transport TestRoomPrefersTheRareSource
//
// # What is not protected
//
// The sites of one MPI job must trust each other: mpirun and its daemons start what they are told to.
//
// A program may do what its account may do on its host: read the files there, and
// the keys of the pilots and hubs that run there under the same account. So it has
// the powers of its site, and so has whoever is root there. These are: to return
// wrong results for the workers it was given; to read the inputs of jobs that have
// workers there; to say that nodes of its site are dead, or have free slots; to
// hold back what only its hub can relay; to keep pilots that its hub serves from
// ending with their lease.
//
// The flag --checkpoint trusts the sites with the files that it names: each site of the job can
// choose their content for a later start at any other, the user's machine included. A program
// that runs those files, as with a pickle or a pattern that matches modules, gives each of
// its sites the powers of the others. The same holds for --input SITE:PATH and that site.
//
// Workers of one job reach each other's ports. A program that runs what its peers send, as Dask and
// Ray do, gives each of its sites the powers of the others.
//
// With "--out ." (launcher/results/inplace) results are put into the user's project. Code from another machine
// is held back unless --output names it, but no list of file types is complete: any file is code to a
// program that evaluates it. "--out ." therefore trusts the sites with the files that it puts in place.
// "zorilla slurm" puts code in place too, and so trusts the sites with the user's machine.
//
// A pool in Python (launcher/python) is the exception to all of this: results are pickles, which run
// code where they are read. Who opens a pool trusts each of its sites with home, and so with all others.
//
// Where neither the sites file nor the scheduler says how many cores a pilot in a queue
// can have, it gets as many workers as it says to have slots for.
//
// Nothing protects a session from its launcher, or from who can read the files of
// the user on the machine that it runs on. While a sweep runs elsewhere these include the key of
// the session's CA, so that another launcher can take over.
package overlay
