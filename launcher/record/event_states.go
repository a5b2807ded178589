package record

// SiteState is the state of a site. Its values appear in events and in report.json.
// The zero value means that the launcher has not contacted the site yet.
type SiteState string

// The states of a site, in their usual order.
const (
	SiteConnecting SiteState = "connecting" // the launcher is logging in
	SiteProbing    SiteState = "probing"    // the launcher is inspecting the host
	SiteUploading  SiteState = "uploading"  // the pilot binary is being copied to the site
	SiteStarting   SiteState = "starting"   // the hub and the pilots are starting
	SiteQueued     SiteState = "queued"     // all pilots are waiting in the batch queue
	SiteUp         SiteState = "up"         // the site is ready to run workers
	SiteDetached   SiteState = "detached"   // the connection is lost, but work continues at the site
	SiteStandby    SiteState = "standby"    // a cloud site has no instances at present
	SiteSkipped    SiteState = "skipped"    // the site is not used, because it lacks a path of the command that another site has
	SiteFailed     SiteState = "failed"     // the site cannot be used
	SiteCleaning   SiteState = "cleaning"   // the launcher is removing what the run created
	SiteClean      SiteState = "clean"      // everything was removed
	SiteUnclean    SiteState = "unclean"    // something could not be removed
)

// LoggingIn reports whether the login to the site has yet to begin or to end, so that it may still prompt the user.
func (s SiteState) LoggingIn() bool {
	return s == "" || s == SiteConnecting || s == SiteProbing || s == SiteUploading
}

// The states of a guest that is no longer up.
const (
	SiteDisconnected SiteState = "disconnected" // the guest has lost its connection, and may return
	SiteLeft         SiteState = "left"         // the guest has left the session
	SiteRevoked      SiteState = "revoked"      // the user has removed the guest
)

// PilotState is the state of a pilot or a hub. Its values appear in events.
type PilotState string

// The states of a pilot or a hub.
const (
	PilotUp   PilotState = "up"   // the node has joined the session
	PilotGone PilotState = "gone" // the node has left the session, or is considered dead
)

// WorkerState is the state of one attempt of a worker. Its values appear in events and in
// report.json.
type WorkerState string

// The states of a worker, in their usual order. An attempt ends in one of the last three.
const (
	WorkerGranted WorkerState = "granted" // a pilot has reserved a slot
	WorkerStaging WorkerState = "staging" // the pilot is fetching the input files
	WorkerRunning WorkerState = "running" // the program is running
	WorkerExited  WorkerState = "exited"  // the program has ended, and its output files are being fetched
	WorkerDone    WorkerState = "done"    // the exit status is final, whether zero or not
	WorkerLost    WorkerState = "lost"    // the pilot or its host failed
	WorkerStopped WorkerState = "stopped" // the job stopped the attempt, or will retry it
)

// Ended reports whether the program no longer runs.
func (s WorkerState) Ended() bool {
	return s == WorkerExited || s.final()
}

// final reports whether the state of the attempt can no longer change.
func (s WorkerState) final() bool {
	return s == WorkerDone || s == WorkerLost || s == WorkerStopped
}

// Stream names an output stream of a worker. It is also the name of the stream's file in the
// worker's output directory.
type Stream string

// The output streams.
const (
	Stdout Stream = "stdout"
	Stderr Stream = "stderr"
)

// RunState is the state of a run as a whole: one of the constants below, or the [Outcome] of a run
// that has ended.
type RunState string

// The states of a run that has no outcome.
const (
	RunRunning RunState = "running" // its launcher is alive
	RunDead    RunState = "dead"    // its launcher ended without recording an outcome
)
