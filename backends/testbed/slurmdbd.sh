# Starts MariaDB and slurmdbd on a head node, as root, and adds the cluster $1 and its users.
set -e
data=/var/lib/slurm/database
database="--no-defaults --user=root --datadir=$data --innodb-log-file-size=8M --innodb-autoextend-increment=4 --innodb-flush-log-at-trx-commit=0"

# retry COMMAND... runs a command until it succeeds, for at least 40 s.
retry() {
	tries=0
	until "$@" >/run/retry.log 2>&1; do
		[ $((tries += 1)) -lt 200 ] || { cat /run/retry.log /run/database.log /var/log/slurm/slurmdbd.log >&2; exit 1; }
		sleep 0.2
	done
}

rm -rf $data
mkdir $data
mariadb-install-db $database --force --skip-test-db >/run/database.log 2>&1 || { cat /run/database.log >&2; exit 1; }
/usr/sbin/mariadbd $database --socket=/run/database.socket --bind-address=127.0.0.1 --skip-grant-tables </dev/null >/run/database.log 2>&1 &
retry grep -q "ready for connections" /run/database.log
# slurmdbd 26.05.5 fails with MariaDB's newest client library if it has to create its database.
mariadb --no-defaults --socket=/run/database.socket -e 'CREATE DATABASE slurm_acct_db'

install -m 600 -o slurm /dev/stdin /etc/slurm/slurmdbd.conf <<END
AuthType=auth/munge
DbdHost=$1
SlurmUser=slurm
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StorageUser=root
LogFile=/var/log/slurm/slurmdbd.log
END
/usr/sbin/slurmdbd
retry sacctmgr -i add cluster "$1"
sacctmgr -i add account lab
sacctmgr -i add user alice,bob account=lab
