# gat_enter DIR: changes into DIR if it is a private directory of this user, and not a link.
# Otherwise it changes to / and fails. It runs no program in a directory of another user.
gat_enter() {
	cd -P "${1%/*}/" && gat_want=${PWD%/}/${1##*/} && cd -P "./${1##*/}" &&
		[ "$PWD" = "$gat_want" ] && [ -O . ] &&
		case $(ls -ldn .) in (d???--[-S]--[-T]*) return 0 ;; esac
	cd /
	return 1
} 2>/dev/null
