package workload

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

// A pipe on standard input need not be meant for the job. It may feed a shell loop around the command, or belong to a
// supervisor that never closes it. It is therefore consumed only for a program that would read it to its end on this
// machine too. A program that may read less gets a copy of what a closed pipe holds, and the data stays for the next reader.

// pipeWait is how long the writer of such a pipe may take to close it.
const pipeWait = time.Second

// A pipeState is the result of [awaitPipe].
type pipeState struct{ hasData, isClosed bool }

// decidePipe sets Job.StdinUse.
func (r *resolver) decidePipe() error {
	// The standard input of a pool belongs to the user's own process, and sbatch gives a job script none.
	if r.spec.Pool == nil && r.job.directives() == nil {
		r.job.StdinUse = r.read.Stdin
	}
	return nil
}

// mayTakePipe reports whether the job may get a pipe that the user has not named.
func (j *Job) mayTakePipe() bool {
	return j.isSingleWorker() && !involvesStrangers(j, &j.Request.Spec)
}

func (j *Job) isSingleWorker() bool { return j.Sweep == nil && j.Workers == 1 }

// checkPipeIsUnused returns an error if a job that cannot take a pipe would miss its data. A pipe that stays empty for
// pipeWait may be that of a supervisor, and does not stop the job.
func (j *Job) checkPipeIsUnused(pipe *os.File) error {
	if j.StdinUse < literals.ReadsSomeStdin || !getsData(pipe, pipeWait) {
		return nil
	}
	err := errors.New("the program reads its standard input, but this kind of job gets a pipe only if you ask for that")
	err = hint.Errorf(err, "to give all of its data to each worker or task, add --stdin -")
	return hint.Errorf(err, "to run without it, add --stdin /dev/null")
}

// openPipe is [Job.OpenStdin] for a pipe that the user has not named.
func (j *Job) openPipe(pipe *os.File, info fs.FileInfo) (opened *os.File, err error) {
	if j.StdinUse == literals.IgnoresStdin || info.Mode()&fs.ModeNamedPipe == 0 || isOpenForWriting(pipe) {
		return nil, nil
	}
	if !j.mayTakePipe() {
		return nil, j.checkPipeIsUnused(pipe)
	}

	if j.StdinUse >= literals.ReadsSomeStdin && !awaitData(pipe) { // the program would wait here too
		return nil, nil
	}
	if j.StdinUse == literals.ReadsAllStdin {
		j.StdinFrom = pipe
		return nil, nil
	}

	state := awaitPipe(pipe, pipeWait)
	if state.isClosed && state.hasData {
		opened = copyOfPipe(pipe)
	}
	switch {
	case opened != nil:
		j.StdinFrom = opened
	case j.StdinUse == literals.ReadsSomeStdin:
		err = errors.New("the program reads a part of its standard input, which is a pipe that may never end")
		err = hint.Errorf(err, "to give it the pipe, add --stdin -")
		err = hint.Errorf(err, "to run without it, add --stdin /dev/null")
	default:
		j.MayMissPipe = !state.isClosed
	}
	return opened, err
}
