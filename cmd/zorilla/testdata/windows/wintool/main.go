//go:build windows

// Wintool stands in for the parts of Windows that the scripts need and Wine lacks.
//
//	wintool agent PIPE KEY    serves an SSH agent with one key on a named pipe
//	wintool relay HOST PORT   connects its standard input and output to a server, as a ProxyCommand does
//	wintool event NUMBER      sends a console event to each zorilla.exe: 1 is Ctrl-Break, and 2 closes the console
//	wintool nest DEPTH        starts a chain of detached processes, whose last prints "started" and sleeps
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/sys/windows"
)

func main() {
	switch args := os.Args[2:]; os.Args[1] {
	case "agent":
		serveAgent(args[0], args[1])
	case "relay":
		conn := must(net.Dial("tcp", net.JoinHostPort(args[0], args[1])))
		go func() {
			io.Copy(conn, os.Stdin)
			conn.Close()
		}()
		io.Copy(os.Stdout, conn)
	case "event":
		sendEvent(must(strconv.Atoi(args[0])))
	case "nest":
		nest(must(strconv.Atoi(args[0])))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func serveAgent(pipe, keyFile string) {
	keys := agent.NewKeyring()
	must(0, keys.Add(agent.AddedKey{PrivateKey: must(ssh.ParseRawPrivateKey(must(os.ReadFile(keyFile))))}))

	// The listener of go-winio keeps an idle instance of the pipe, to which Wine would connect the clients.
	name := must(windows.UTF16PtrFromString(pipe))
	create := func() windows.Handle {
		return must(windows.CreateNamedPipe(name, windows.PIPE_ACCESS_DUPLEX, 0, windows.PIPE_UNLIMITED_INSTANCES, 4096, 4096, 0, nil))
	}
	next := create()
	fmt.Println("listening")
	for {
		windows.ConnectNamedPipe(next, nil) // fails if a client has connected already
		conn := os.NewFile(uintptr(next), pipe)
		next = create()
		go agent.ServeAgent(keys, conn)
	}
}

// sendEvent does what a console does: it starts a thread in the process, which calls the program's handlers.
func sendEvent(event int) {
	routine := windows.NewLazySystemDLL("kernelbase.dll").NewProc("CtrlRoutine").Addr()
	createRemoteThread := windows.NewLazySystemDLL("kernel32.dll").NewProc("CreateRemoteThread")

	processes := must(windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPPROCESS, 0))
	p := windows.ProcessEntry32{Size: uint32(unsafe.Sizeof(windows.ProcessEntry32{}))}
	for err := windows.Process32First(processes, &p); err == nil; err = windows.Process32Next(processes, &p) {
		if windows.UTF16ToString(p.ExeFile[:]) != "zorilla.exe" {
			continue
		}
		process := must(windows.OpenProcess(windows.PROCESS_ALL_ACCESS, false, p.ProcessID))
		if thread, _, err := createRemoteThread.Call(uintptr(process), 0, 0, routine, uintptr(event), 0, 0); thread == 0 {
			log.Fatal(err)
		}
	}
}

func nest(depth int) {
	if depth == 0 {
		fmt.Println("started")
		time.Sleep(time.Hour)
		return
	}

	child := exec.Command(must(os.Executable()), "nest", strconv.Itoa(depth-1))
	child.Stdout = os.Stdout
	child.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
	must(0, child.Run())
}
