package world

import (
	"os"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// swapVariable makes the world send SIGTERM to a hub or pilot where a scenario asks for SIGKILL, and the reverse.
const swapVariable = "ZORILLA_WORLD_SWAP_SIGNALS"

// Kill ends the process, as SIGKILL does. The helper processes of a pilot then kill its workers and remove their files.
func (p *Process) Kill() {
	p.w.logFault("%s is killed", p)
	if p.swapsSignal() {
		p.terminate(byWorld, killWait)
		return
	}
	p.kill(byWorld, alone)
}

// Terminate sends SIGTERM, as an administrator's script does, and SIGKILL if that is not obeyed.
func (p *Process) Terminate() {
	p.w.logFault("%s is terminated", p)
	if p.swapsSignal() {
		p.kill(byWorld, alone)
		return
	}
	p.terminate(byWorld, killWait)
}

// AskToExit sends only SIGTERM.
func (p *Process) AskToExit() {
	p.w.logFault("%s gets SIGTERM", p)
	if p.swapsSignal() {
		p.kill(byWorld, alone)
		return
	}
	p.signal(syscall.SIGTERM, byWorld)
}

// swapsSignal reports whether the process gets the other signal. The scenario then takes a course that its author has
// not foreseen, so from now on only the promise [Kept] is judged.
func (p *Process) swapsSignal() bool {
	if os.Getenv(swapVariable) == "" || p.role == wire.RoleLauncher {
		return false
	}
	p.w.Logf("%s gets the other signal instead", p)
	p.w.locked(func() { p.w.hasSwapped = true })
	return true
}
