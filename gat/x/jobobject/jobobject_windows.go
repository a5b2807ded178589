package jobobject

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"
)

var (
	kernel32         = syscall.NewLazyDLL("kernel32.dll")
	createJob        = kernel32.NewProc("CreateJobObjectW")
	setInformation   = kernel32.NewProc("SetInformationJobObject")
	queryInformation = kernel32.NewProc("QueryInformationJobObject")
	assignProcess    = kernel32.NewProc("AssignProcessToJobObject")
	terminateJob     = kernel32.NewProc("TerminateJobObject")
	resumeProcess    = syscall.NewLazyDLL("ntdll.dll").NewProc("NtResumeProcess")
)

const (
	createSuspended = 0x4    // CREATE_SUSPENDED
	killOnJobClose  = 0x2000 // JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE

	accountingClass     = 1 // JobObjectBasicAccountingInformation
	extendedLimitsClass = 9 // JobObjectExtendedLimitInformation

	exitTimeout = 5 * time.Second // for killed processes to exit
)

// extendedLimits is JOBOBJECT_EXTENDED_LIMIT_INFORMATION of a 64-bit system.
type extendedLimits struct {
	_     [16]byte
	flags uint32
	_     [124]byte
}

// accounting is JOBOBJECT_BASIC_ACCOUNTING_INFORMATION.
type accounting struct {
	_               [10]uint32
	activeProcesses uint32
	_               uint32
}

// A Job is a process with all of its descendants.
type Job struct{ handle uintptr }

func create() (Job, error) {
	handle, _, err := createJob.Call(0, 0)
	if handle == 0 {
		return Job{}, os.NewSyscallError("CreateJobObject", err)
	}

	limits := extendedLimits{flags: killOnJobClose}
	ok, _, err := setInformation.Call(handle, extendedLimitsClass, uintptr(unsafe.Pointer(&limits)), unsafe.Sizeof(limits))
	if ok == 0 {
		return Job{}, errors.Join(os.NewSyscallError("SetInformationJobObject", err), syscall.CloseHandle(syscall.Handle(handle)))
	}
	return Job{handle}, nil
}

func (j Job) add(process uintptr) error {
	if ok, _, err := assignProcess.Call(j.handle, process); ok == 0 {
		return os.NewSyscallError("AssignProcessToJobObject", err)
	}
	return nil
}

// Start starts cmd in a new job, which the caller must close. The process is suspended until it is in the job, so
// none of its children can escape. If this process is killed during Start, the suspended process remains, unless
// [ContainSelf] was called.
func Start(cmd *exec.Cmd) (Job, error) {
	job, err := create()
	if err != nil {
		return Job{}, err
	}

	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, new(syscall.SysProcAttr))
	cmd.SysProcAttr.CreationFlags |= createSuspended
	if err := cmd.Start(); err != nil {
		job.Close()
		return Job{}, err
	}

	handleErr := cmd.Process.WithHandle(func(process uintptr) {
		if err = job.add(process); err != nil {
			return
		}
		if status, _, _ := resumeProcess.Call(process); status != 0 {
			err = fmt.Errorf("resume the new process: status %#x", status)
		}
	})
	if err := cmp.Or(handleErr, err); err != nil {
		_ = cmd.Process.Kill() // the first error is the one to report
		_ = cmd.Wait()
		job.Close()
		return Job{}, err
	}
	return job, nil
}

// ContainSelf makes Windows kill all future descendants of this process when it exits, however they were started.
func ContainSelf() error {
	job, err := create() // never closed
	if err != nil {
		return err
	}
	self, _ := syscall.GetCurrentProcess() // returns a constant
	return job.add(uintptr(self))
}

// Kill kills the processes of the job, and does not wait for them.
func (j Job) Kill() {
	terminateJob.Call(j.handle, 1) //nolint:errcheck // Close reports processes that remain
}

// Close kills the processes of the job and waits for them to exit, so that their files can be removed. It must be
// called only once.
func (j Job) Close() error {
	defer syscall.CloseHandle(syscall.Handle(j.handle)) //nolint:errcheck // the handle is valid
	j.Kill()

	for deadline := time.Now().Add(exitTimeout); ; {
		var info accounting
		ok, _, err := queryInformation.Call(j.handle, accountingClass, uintptr(unsafe.Pointer(&info)), unsafe.Sizeof(info), 0)
		switch {
		case ok == 0:
			return os.NewSyscallError("QueryInformationJobObject", err)
		case info.activeProcesses == 0:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("%d killed processes have not exited after %v", info.activeProcesses, exitTimeout)
		}
		time.Sleep(time.Millisecond) //nolint:forbidigo // a job's handle is not signalled when its last process exits
	}
}
