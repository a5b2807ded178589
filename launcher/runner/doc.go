// Package runner runs jobs in a session and brings their results to this machine. It reports
// everything as events to the caller, and prints nothing.
//
// A [session.Session] has the network, the sites and their pilots. A job has a program, inputs, an
// output directory and workers. A [Runner] connects the two: it owns one session, and passes each
// event and stream of the network to the job that it belongs to.
//
// [Up] starts a Runner that takes jobs until it is stopped. Each job has a record of its own.
// [Run] starts a Runner, gives it one job and takes it down again. That job shares the session's
// record, so the run has one directory, one ledger and one receipt. [PlanRun] describes what Run
// would do.
//
// Every job goes through the same steps, in runJob. A jobSession supplies the parts that depend on whether
// the session is dedicated to the job, is shared with other jobs, or belonged to a launcher that was killed.
//
//	check      find mistakes; nothing has been created yet
//	open       create the output directory and the record
//	enter      join the session, and register the demand for pilots
//	execute    send the inputs, submit the job to the launcher's node, and wait for its end
//	remove     leave the session, and write the last results
//	conclude   emit the last event, and write the report
//
// A jobRun holds the state of one job. All its methods are in these files:
//
//	job.go           check, open and describe the job
//	job_outdir.go    create the output directory
//	job_parts.go     connect and close its parts
//	job_submit.go    give it to the launcher's node
//	job_hubs.go      serve the hubs that may manage it
//	job_wait.go      wait for its end, or cancel it
//	job_collect.go   collect the results that sites still have after its end
//	job_siteout.go   results that go to a site (--out SITE:/PATH)
//	job_inplace.go   results that go into the project (--out .)
//	job_conclude.go  its exit status and report
//
// A job consists of parts, which Runner.newParts connects. The larger ones are the packages below this one: inputs,
// packages, follow (live files and checkpoints), and the two kinds of job, gang and sweep. The runner uses those two
// through the interfaces of package kind.
//
// Nothing is created at a site before the ledger records it, so that package cleanup can always
// finish what a run could not.
package runner
