// This library replaces Wine's bcryptprimitives.dll, which every Go program loads first. An unchanged
// program thereby gets the features that Wine 8 lacks, and the rules of Windows that Wine does not enforce.
// Only programs whose names contain "zorilla" or ".test" are affected. See the comment of the Go package.
//
// If WINRULES_LOG names a file, each refusal and each flush adds a line to it.

//go:build ignore

#include <winsock2.h>
#include <windows.h>
#include <winternl.h>
#include <tlhelp32.h>
#include <stdio.h>

enum { LONGEST = 2048 }; // characters in a path

BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);

// ProcessPrng is the only function that Go needs from the real library.
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE p, SIZE_T n) { return SystemFunction036(p, n); }

static BOOL fail(DWORD code) {
	SetLastError(code);
	return FALSE;
}

static void note(const char *what, const WCHAR *path) {
	char line[LONGEST + 32], *log = getenv("WINRULES_LOG");
	if (!log) return;

	DWORD n = snprintf(line, sizeof line, "%s %ls\n", what, path);
	HANDLE f = CreateFileA(log, FILE_APPEND_DATA, 7, 0, OPEN_ALWAYS, 0, 0);
	WriteFile(f, line, n, &n, 0);
	CloseHandle(f);
}

static WCHAR *nameOf(HANDLE h, WCHAR *path) {
	*path = 0;
	GetFinalPathNameByHandleW(h, path, LONGEST, 0);
	return path;
}

// Wine has no Unix sockets. They are emulated with TCP on 127.77.0.1, and the socket's file holds the port.

static struct sockaddr_in loopback(void) { return (struct sockaddr_in){AF_INET, 0, {{{127, 77, 0, 1}}}}; }

static char boundPaths[1 << 16][108]; // the paths of this process's listeners, by port

static int disguise(struct sockaddr *a) {
	struct sockaddr_in in = *(struct sockaddr_in *)a;
	if (in.sin_family != AF_INET || in.sin_addr.s_addr != loopback().sin_addr.s_addr) return 0;

	a->sa_family = AF_UNIX;
	strcpy((char *)a + sizeof a->sa_family, *boundPaths[in.sin_port] ? boundPaths[in.sin_port] : "socket");
	return 0;
}

static HANDLE socketFile(const struct sockaddr *a, DWORD access, DWORD how) {
	WCHAR path[LONGEST];
	MultiByteToWideChar(CP_UTF8, 0, a->sa_data, -1, path, LONGEST);
	return CreateFileW(path, access, 7, 0, how, 0, 0);
}

static SOCKET WINAPI my_WSASocketW(int family, int type, int protocol, void *info, GROUP g, DWORD flags) {
	return WSASocketW(family == AF_UNIX ? AF_INET : family, type, protocol, info, g, flags);
}

static int WINAPI my_bind(SOCKET s, const struct sockaddr *a, int size) {
	if (a->sa_family != AF_UNIX) return bind(s, a, size);

	struct sockaddr_in in = loopback();
	size = sizeof in;
	if (bind(s, (void *)&in, size) || getsockname(s, (void *)&in, &size)) return -1;

	DWORD n;
	HANDLE f = socketFile(a, GENERIC_WRITE, CREATE_NEW);
	if (f == INVALID_HANDLE_VALUE) return fail(WSAEADDRINUSE) - 1;
	WriteFile(f, &in.sin_port, 2, &n, 0);
	lstrcpynA(boundPaths[in.sin_port], a->sa_data, sizeof *boundPaths);
	return CloseHandle(f) - 1;
}

static int WINAPI my_connect(SOCKET s, const struct sockaddr *a, int size) {
	if (a->sa_family != AF_UNIX) return connect(s, a, size);

	struct sockaddr_in in = loopback();
	HANDLE f = socketFile(a, GENERIC_READ, OPEN_EXISTING);
	if (f == INVALID_HANDLE_VALUE) return fail(GetLastError() == ERROR_PATH_NOT_FOUND ? WSAENETDOWN : WSAECONNREFUSED) - 1;
	bind(s, (void *)&in, sizeof in);

	DWORD n;
	ReadFile(f, &in.sin_port, 2, &n, 0);
	CloseHandle(f);
	return connect(s, (void *)&in, sizeof in);
}

static int WINAPI my_getsockname(SOCKET s, struct sockaddr *a, int *n) { return getsockname(s, a, n) ? -1 : disguise(a); }
static int WINAPI my_getpeername(SOCKET s, struct sockaddr *a, int *n) { return getpeername(s, a, n) ? -1 : disguise(a); }

// An ordinary user of Windows cannot create symbolic links.

static BOOL WINAPI my_CreateSymbolicLinkW(WCHAR *link, WCHAR *target, DWORD flags) {
	note("symlink", link);
	return fail(ERROR_PRIVILEGE_NOT_HELD);
}

static BOOL WINAPI my_DeviceIoControl(HANDLE h, DWORD code, void *in, DWORD ins, void *out, DWORD outs, DWORD *n, OVERLAPPED *o) {
	const DWORD setReparsePoint = 0x900a4;
	if (code == setReparsePoint && *(DWORD *)in == IO_REPARSE_TAG_SYMLINK) return fail(ERROR_PRIVILEGE_NOT_HELD);
	return DeviceIoControl(h, code, in, ins, out, outs, n, o);
}

// Flushes are skipped, because they only slow the tests down.

static BOOL WINAPI my_FlushFileBuffers(HANDLE h) {
	WCHAR path[LONGEST];
	note("flush", nameOf(h, path));
	return TRUE;
}

// A handle that was opened for appending cannot change the file's size.

static BOOL WINAPI my_SetFileInformationByHandle(HANDLE h, int class, void *info, DWORD size) {
	ULONG basic[14]; // the second field is the granted access
	if (class != FileEndOfFileInfo || NtQueryObject(h, ObjectBasicInformation, basic, sizeof basic, 0) || basic[1] & FILE_WRITE_DATA)
		return SetFileInformationByHandle(h, class, info, size);

	WCHAR path[LONGEST];
	note("truncate", nameOf(h, path));
	return fail(ERROR_ACCESS_DENIED);
}

// A directory with an open file below it cannot be renamed.

static BOOL hasOpenFile(const WCHAR *dir) {
	WCHAR path[LONGEST];
	WIN32_FIND_DATAW e;
	_snwprintf(path, LONGEST, L"%ls\\*", dir);
	HANDLE list = FindFirstFileW(path, &e);
	if (list == INVALID_HANDLE_VALUE) return FALSE;

	BOOL found = FALSE;
	do {
		if (!wcscmp(e.cFileName, L".") || !wcscmp(e.cFileName, L"..")) continue;
		_snwprintf(path, LONGEST, L"%ls\\%ls", dir, e.cFileName);
		HANDLE f = CreateFileW(path, GENERIC_READ, 0, 0, OPEN_EXISTING, FILE_FLAG_BACKUP_SEMANTICS, 0);
		if (f != INVALID_HANDLE_VALUE) {
			CloseHandle(f);
		} else if (GetLastError() == ERROR_SHARING_VIOLATION) {
			note("rename", path);
			found = TRUE;
		}
		found = found || (e.dwFileAttributes & FILE_ATTRIBUTE_DIRECTORY && hasOpenFile(path));
	} while (!found && FindNextFileW(list, &e));
	FindClose(list);
	return found;
}

static BOOL WINAPI my_MoveFileW(WCHAR *from, WCHAR *to) {
	return hasOpenFile(from) ? fail(ERROR_ACCESS_DENIED) : MoveFileW(from, to);
}

static BOOL WINAPI my_MoveFileExW(WCHAR *from, WCHAR *to, DWORD flags) {
	return hasOpenFile(from) ? fail(ERROR_ACCESS_DENIED) : MoveFileExW(from, to, flags);
}

static NTSTATUS NTAPI my_NtSetInformationFile(HANDLE h, IO_STATUS_BLOCK *io, void *info, ULONG size, int class) {
	const NTSTATUS notImplemented = 0xC0000002, invalidClass = 0xC0000003, accessDenied = 0xC0000022;
	const int rename = 10, dispositionEx = 64, renameEx = 65;
	WCHAR path[LONGEST];
	if ((class == rename || class == renameEx) && hasOpenFile(nameOf(h, path))) return accessDenied;

	// Windows removes a read-only file on request. Wine cannot, and it also refuses Go's way to clear the attribute.
	if (class == dispositionEx) {
		DWORD attributes = GetFileAttributesW(nameOf(h, path));
		if (attributes != INVALID_FILE_ATTRIBUTES && attributes & FILE_ATTRIBUTE_READONLY) SetFileAttributesW(path, FILE_ATTRIBUTE_NORMAL);
	}

	// Wine 8 lacks the newer classes. Go falls back to the older ones only if the class is invalid.
	NTSTATUS status = NtSetInformationFile(h, io, info, size, class);
	return status == notImplemented ? invalidClass : status;
}

// Wine passes Linux's descriptor 2 on to every new process, whatever its handles are. A background process would
// keep the test's pipe open. The program's own handle for standard error does not depend on that descriptor.
static void closeLinuxStderr(void) {
	long long open = 2, dup2 = 33, fd; // Linux's system calls
	__asm__ volatile("syscall" : "=a"(fd) : "a"(open), "D"("/dev/null"), "S"(02000001LL /* O_WRONLY | O_CLOEXEC */) : "rcx", "r11", "memory");
	__asm__ volatile("syscall" : "+a"(dup2) : "D"(fd), "S"(2LL) : "rcx", "r11", "memory");
}

// A process with a new console starts conhost.exe, which in Wine 8 inherits its handles with their values. The process
// could then not remove the file that has its output.
static void closeInConsoleHost(HANDLE file) {
	DWORD flags;
	if (GetFileType(file) != FILE_TYPE_DISK || !GetHandleInformation(file, &flags) || !(flags & HANDLE_FLAG_INHERIT)) return;

	PROCESSENTRY32 p = {sizeof p};
	HANDLE list = CreateToolhelp32Snapshot(TH32CS_SNAPPROCESS, 0);
	for (BOOL more = Process32First(list, &p); more; more = Process32Next(list, &p)) {
		if (p.th32ParentProcessID != GetCurrentProcessId() || strcmp(p.szExeFile, "conhost.exe")) continue;
		HANDLE host = OpenProcess(PROCESS_DUP_HANDLE, FALSE, p.th32ProcessID), copy;
		if (DuplicateHandle(host, file, GetCurrentProcess(), &copy, 0, FALSE, DUPLICATE_CLOSE_SOURCE | DUPLICATE_SAME_ACCESS)) CloseHandle(copy);
		CloseHandle(host);
	}
	CloseHandle(list);
}

static FARPROC WINAPI my_GetProcAddress(HMODULE m, LPCSTR name) {
#define HOOK(f) if ((ULONG_PTR)name > 0xffff && !strcmp(name, #f)) return (FARPROC)my_##f;
	HOOK(WSASocketW) HOOK(bind) HOOK(connect) HOOK(getsockname) HOOK(getpeername)
	HOOK(CreateSymbolicLinkW) HOOK(DeviceIoControl) HOOK(FlushFileBuffers) HOOK(SetFileInformationByHandle)
	HOOK(MoveFileW) HOOK(MoveFileExW) HOOK(NtSetInformationFile)
	return GetProcAddress(m, name);
}

// Go finds all these functions with GetProcAddress, so it is enough to replace that import.
BOOL WINAPI DllMain(HINSTANCE self, DWORD why, void *unused) {
	char program[LONGEST], *base = (char *)GetModuleHandleA(0);
	GetModuleFileNameA(0, program, LONGEST);
	char *name = strrchr(program, '\\');
	if (why != DLL_PROCESS_ATTACH || !(strstr(name, "zorilla") || strstr(name, ".test"))) return TRUE;

	closeLinuxStderr();
	closeInConsoleHost(GetStdHandle(STD_OUTPUT_HANDLE));
	closeInConsoleHost(GetStdHandle(STD_ERROR_HANDLE));

	IMAGE_NT_HEADERS *nt = (void *)(base + ((IMAGE_DOS_HEADER *)base)->e_lfanew);
	IMAGE_IMPORT_DESCRIPTOR *library = (void *)(base + nt->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IMPORT].VirtualAddress);
	void *real = GetProcAddress(GetModuleHandleA("kernel32"), "GetProcAddress");
	DWORD old;
	for (; library->Name; library++)
		for (void **slot = (void **)(base + library->FirstThunk); *slot; slot++)
			if (*slot == real && VirtualProtect(slot, sizeof *slot, PAGE_READWRITE, &old)) *slot = my_GetProcAddress;
	return TRUE;
}
