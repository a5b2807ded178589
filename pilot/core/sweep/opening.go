package sweep

const (
	firstFailures = 5  // the number of failed attempts without a success after which tasks are sampled
	sampleSize    = 20 // the number of sampled tasks that must fail before the sweep stops
)

// An opening is the part of a sweep before its first success. If the first tasks fail, the command may be wrong, and
// running the others would waste the user's time and allocation. But it may also be only the first value of a grid
// that is wrong. The next tasks are therefore a sample of all waiting ones, and the sweep stops only if those fail too.
type opening struct {
	over     bool // a task has succeeded
	failures int  // failed attempts
	sampled  int  // sampled tasks that have failed for good
}

// A sampleKind says whether the outcome of a task is needed before the sweep can be stopped.
type sampleKind uint8

const (
	notAwaited sampleKind = iota
	awaited               // one of the first tasks of the sweep or of a host
	sampled
)

// samples reports whether the next tasks must be spread over the whole sweep.
func (o *opening) samples() bool {
	return !o.over && o.failures >= firstFailures && o.sampled < sampleSize
}

// assigned records that p has got t.
func (o *opening) assigned(p *pilot, t *task) {
	switch {
	case o.over, t.again, p.host.Untrusted(): // the task is no part of the opening sample
	case o.samples():
		t.sample = sampled
	case o.sampled < sampleSize, !p.host.Suspicious():
		t.sample = awaited
	}
}

// failed records a failed attempt of t. final is set if t has no retries left.
func (o *opening) failed(t *task, final bool) {
	o.failures++
	if final && t.sample == sampled {
		o.sampled++
		t.sample = awaited
	}
}

// hopeless reports whether the first tasks and the sample have all failed. A task that is still running may succeed.
func (o *opening) hopeless(s *state) bool {
	if o.over || o.sampled < sampleSize {
		return false
	}

	for i := range s.again.all {
		if s.tasks[i].sample != notAwaited {
			return false
		}
	}
	for _, p := range s.active {
		for _, i := range p.order {
			if s.has(p, i) && s.tasks[i].sample != notAwaited {
				return false
			}
		}
	}
	return true
}
