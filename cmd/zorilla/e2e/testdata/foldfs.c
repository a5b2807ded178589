// foldfs BACKING MOUNTPOINT shows a directory as a file system that ignores the case of ASCII letters but
// preserves it, as on macOS. It has links and permissions.
#define _GNU_SOURCE
#define FUSE_USE_VERSION 31
#include <dirent.h>
#include <errno.h>
#include <fuse.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

typedef struct fuse_file_info *File;
typedef const char *Path;
static char *backing;

static char *resolve(Path path, char *to) {
	char *copy = strdupa(path), *rest;
	strcpy(to, backing);
	for (char *name = strtok_r(copy, "/", &rest); name; name = strtok_r(0, "/", &rest)) {
		DIR *dir = opendir(to);
		for (struct dirent *e; dir && (e = readdir(dir));)
			if (!strcasecmp(e->d_name, name)) { strcpy(name, e->d_name); break; }
		if (dir) closedir(dir);
		strcat(strcat(to, "/"), name);
	}
	return to;
}
#define AT(p) resolve(p, (char[2 * PATH_MAX]){0})
#define DO(call) { long r = (call); return r < 0 ? -errno : r; }
static int keep(File f, int fd) { f->fh = fd; return fd < 0 ? -1 : 0; }
static int o_getattr(Path p, struct stat *s, File f) DO(f ? fstat(f->fh, s) : lstat(AT(p), s))
static int o_readlink(Path p, char *b, size_t n) DO(readlink(AT(p), memset(b, 0, n), n - 1) < 0 ? -1 : 0)
static int o_mknod(Path p, mode_t m, dev_t d) DO(mknod(AT(p), m, d))
static int o_mkdir(Path p, mode_t m) DO(mkdir(AT(p), m))
static int o_unlink(Path p) DO(unlink(AT(p)))
static int o_rmdir(Path p) DO(rmdir(AT(p)))
static int o_symlink(Path t, Path p) DO(symlink(t, AT(p)))
static int o_link(Path t, Path p) DO(link(AT(t), AT(p)))
static int o_chmod(Path p, mode_t m, File f) DO(chmod(AT(p), m))
static int o_chown(Path p, uid_t u, gid_t g, File f) DO(lchown(AT(p), u, g))
static int o_truncate(Path p, off_t n, File f) DO(f ? ftruncate(f->fh, n) : truncate(AT(p), n))
static int o_utimens(Path p, const struct timespec t[2], File f) DO(utimensat(AT_FDCWD, AT(p), t, AT_SYMLINK_NOFOLLOW))
static int o_open(Path p, File f) DO(keep(f, open(AT(p), f->flags)))
static int o_create(Path p, mode_t m, File f) DO(keep(f, open(AT(p), f->flags, m)))
static int o_read(Path p, char *b, size_t n, off_t at, File f) DO(pread(f->fh, b, n, at))
static int o_write(Path p, const char *b, size_t n, off_t at, File f) DO(pwrite(f->fh, b, n, at))
static int o_statfs(Path p, struct statvfs *s) DO(statvfs(backing, s))
static int o_release(Path p, File f) DO(close(f->fh))
static int o_fsync(Path p, int data, File f) DO(0)
static int move(char *from, char *to, Path spelled, unsigned flags) {
	if (!strcmp(from, to)) strcpy(strrchr(to, '/'), strrchr(spelled, '/')); // only the case changes
	return renameat2(AT_FDCWD, from, AT_FDCWD, to, flags);
}
static int o_rename(Path p, Path to, unsigned flags) DO(move(AT(p), AT(to), to, flags))
static int list(DIR *dir, void *b, fuse_fill_dir_t add) {
	if (!dir) return -1;
	for (struct dirent *e; (e = readdir(dir));) add(b, e->d_name, &(struct stat){.st_ino = e->d_ino, .st_mode = e->d_type << 12}, 0, 0);
	return closedir(dir);
}
static int o_readdir(Path p, void *b, fuse_fill_dir_t add, off_t at, File f, enum fuse_readdir_flags x) DO(list(opendir(AT(p)), b, add))
static void *o_init(struct fuse_conn_info *c, struct fuse_config *cfg) {
	cfg->use_ino = 1;
	cfg->entry_timeout = cfg->attr_timeout = 0; // the kernel must not cache two spellings of one name
	return 0;
}

int main(int argc, char **argv) {
	if (argc != 3 || !(backing = realpath(argv[1], 0))) return 2;
	umask(0);
#define O(name) .name = o_##name
	struct fuse_operations ops = {O(getattr), O(readlink), O(mknod), O(mkdir), O(unlink), O(rmdir), O(symlink), O(link), O(chmod), O(chown), O(truncate),
		O(utimens), O(open), O(create), O(read), O(write), O(statfs), O(release), O(fsync), O(rename), O(readdir), O(init)};
	char *args[] = {argv[0], "-o", "allow_other", argv[2]};
	return fuse_main(4, args, &ops, 0);
}
