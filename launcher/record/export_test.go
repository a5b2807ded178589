package record

var IsSharedFileSystem = isSharedFileSystem
