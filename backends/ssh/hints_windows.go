package ssh

// systemClient is what hints suggest for a host that needs the system's ssh program. Windows has no openssh://.
const systemClient = "openssh:// in WSL"
