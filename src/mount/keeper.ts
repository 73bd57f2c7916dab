/**
 * The keeper is a small shell process that holds `/dev/fuse` open and restarts the mount server
 * after a crash. As long as it holds the descriptor, the mount and all open files survive the
 * crash.
 *
 * It never reads or polls the descriptor, and mounts it before passing it to any other process.
 */
import { spawn } from 'node:child_process'
import { closeSync } from 'node:fs'
import { DpsError, readOwnedFile, replaceOwnedFile } from '../base/index.js'

export interface KeeperInit {
  /** The mount point, which must be an empty folder, without symlinks. */
  folder: string
  /** The name of the mount's source, which `df` shows in its first column. */
  source: string
  isReadOnly: boolean
  /** Whether other users may access the mount. */
  allowOther: boolean
  /** Additional options for the kernel, such as `noexec`. */
  kernelOptions: readonly string[]
  /** The command line of the mount server, which receives `/dev/fuse` as descriptors 3 and 5. */
  server: readonly string[]
  /** Path of the file that receives the output of the keeper and the server. */
  logPath: string
  /** The lock on the mount's slot. The keeper takes it over, and this process closes it. */
  lockFd: number
  /** Additional environment variables for the server. */
  env?: Record<string, string>
}

/** The file descriptor that the server writes to once it is ready for requests. */
export const READY_FD = 4
/** The file descriptor on which the server receives the mounted `/dev/fuse`. */
export const FUSE_FD = 3
/** A duplicate of `FUSE_FD`. The keeper provides it because Node.js can't duplicate descriptors. */
export const FUSE_READ_FD = 5
/** The environment variable that tells a server that it is taking over from one that crashed. */
export const SUCCESSOR_VARIABLE = 'DPS_MOUNT_SUCCESSOR'
/** The environment variable that gives a server the device number of its mount, as `0:52`. */
export const DEVICE_VARIABLE = 'DPS_MOUNT_DEVICE'
/** The exit code with which a server asks for a successor. It doesn't count as a crash. */
export const RELOAD_EXIT_CODE = 75

/**
 * Shell script that runs the server and restarts it after a crash. On SIGTERM or SIGINT it unmounts
 * the folder, and the server then exits once the last open file is closed.
 *
 * After a lazy unmount, the path may lead to a newer mount, so it compares device numbers before it
 * unmounts. The kernel reuses the number of a mount that has ended, and a server that is still
 * saving files shows that by having closed its descriptor for reading.
 */
const KEEP = `
device() {
  found=
  while read -r _ _ number _ point _; do
    [ "$point" = "$DPS_MOUNT_POINT" ] && found=$number
  done </proc/self/mountinfo
  echo "$found"
}
has_ended() {
  fds=/proc/$pid/fd
  [ -e "$fds/${FUSE_FD}" ] && ! [ "$fds/${FUSE_FD}" -ef "$fds/${FUSE_READ_FD}" ]
}
unmount_own() {
  has_ended || [ "$(device)" != "$${DEVICE_VARIABLE}" ] || $unmount "$@" "$dir"
}
export ${DEVICE_VARIABLE}="$(device)"
trap 'unmount_own || unmount_own $lazy' TERM INT
tries=0
while [ "$tries" -lt 10 ]; do
  started=$(date +%s)
  "$@" ${FUSE_READ_FD}<&${FUSE_FD} & pid=$!
  wait "$pid"; code=$?
  while kill -0 "$pid" 2>/dev/null; do wait "$pid"; code=$?; done
  [ "$code" -eq 0 ] && exit 0
  [ $(($(date +%s) - started)) -lt 60 ] && [ "$code" -ne ${RELOAD_EXIT_CODE} ] || tries=0
  tries=$((tries + 1))
  export ${SUCCESSOR_VARIABLE}=1
  sleep 0.1
done
echo "the mount server for $dir has failed $tries times" >&2
unmount_own $lazy
exit 1
`

const MOUNT_AS_ROOT = `
options=$1 source=$2 dir=$3; shift 3
unmount=umount lazy=-l
exec ${FUSE_FD}<>/dev/fuse || exit 1
mount -i -t fuse.dps "$source" "$dir" -o "$options" || exit 1
${KEEP}`

const KEEP_AS_USER = `
dir=$1; shift
unmount='fusermount3 -u' lazy=-z
${KEEP}`

/**
 * Perl script that receives the descriptor that `fusermount3` has opened and mounted, and then
 * starts the keeper. A shell can't receive descriptors over a socket.
 */
const MOUNT_AS_USER = `
use strict; use Socket; use POSIX 'dup2';
my ($options, $keeper, $dir, @server) = @ARGV;
$^F = 255;
socketpair(my $ours, my $theirs, AF_UNIX, SOCK_STREAM, PF_UNSPEC) or die "socketpair: $!\\n";
$ENV{_FUSE_COMMFD} = fileno($theirs);
system('fusermount3', '-o', $options, '--', $dir) == 0 or exit 1;
my ($byte, $control) = ("\\0", "\\0" x 24);
my $iov = pack('PQ', $byte, 1);
my $message = pack('QQPQPQQ', 0, 0, $iov, 1, $control, 24, 0);
my $recvmsg = (POSIX::uname())[4] eq 'x86_64' ? 47 : 212;
syscall($recvmsg, fileno($ours), $message, 0) == 1 or die "recvmsg: $!\\n";
my $fd = unpack('l', substr($control, 16, 4));
close $ours; close $theirs;
if ($fd != ${FUSE_FD}) { dup2($fd, ${FUSE_FD}); POSIX::close($fd); }
delete $ENV{_FUSE_COMMFD};
exec('/bin/sh', '-c', $keeper, 'dps-mount', $dir, @server);
`

/**
 * Mounts the folder, starts its server, and resolves once the server is ready. The keeper outlives
 * this process.
 *
 * @returns the keeper's process ID
 * @throws INTERNAL if mounting fails or the server doesn't start. The message includes their output
 */
export async function startKeeper(init: KeeperInit): Promise<number> {
  // The log is in append mode, so it can be truncated while it is open.
  const log = replaceOwnedFile(init.logPath)
  const [command, ...args] = process.getuid?.() === 0 ? rootCommand(init) : userCommand(init)
  const child = spawn(command!, args, {
    cwd: '/',
    env: { ...process.env, ...init.env, DPS_MOUNT_POINT: escapedAsInTable(init.folder) },
    detached: true,
    stdio: ['ignore', log, log, 'ignore', 'pipe', 'ignore', init.lockFd],
  })
  for (const fd of [log, init.lockFd]) closeSync(fd)
  const ended = await new Promise<Error | 'exit' | undefined>((resolve) => {
    child.once('error', resolve)
    child.once('exit', () => resolve('exit'))
    child.stdio[READY_FD]?.once('data', () => resolve(undefined))
  })
  child.unref()
  ;(child.stdio[READY_FD] as { destroy?(): void } | null)?.destroy?.()
  if (ended === undefined) return child.pid!
  const failure = ended === 'exit' ? readOwnedFile(init.logPath).trim() : ended.message
  throw new DpsError('INTERNAL', `mounting ${init.folder} failed: ${failure}`, hintFor(failure))
}

/** Escapes a path as `/proc/self/mountinfo` does. */
function escapedAsInTable(path: string): string {
  return path.replace(
    /[ \t\n\\]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`,
  )
}

function commonOptions({ isReadOnly, allowOther, kernelOptions }: KeeperInit): string[] {
  return [...(isReadOnly ? ['ro'] : []), ...(allowOther ? ['allow_other'] : []), ...kernelOptions]
}

function rootCommand(init: KeeperInit): string[] {
  const { folder, source, server } = init
  const options = [
    `fd=${FUSE_FD},rootmode=40000,user_id=0,group_id=0,nosuid,nodev,default_permissions`,
    ...commonOptions(init),
  ]
  return ['/bin/sh', '-c', MOUNT_AS_ROOT, 'dps-mount', options.join(), source, folder, ...server]
}

function userCommand(init: KeeperInit): string[] {
  const { folder, source, server } = init
  const options = [
    `fsname=${source.replace(/[\\,]/g, '\\$&')},subtype=dps,default_permissions`,
    ...commonOptions(init),
  ]
  return ['perl', '-e', MOUNT_AS_USER, options.join(), KEEP_AS_USER, folder, ...server]
}

function hintFor(failure: string): { hint?: string } {
  if (/fusermount3.*(not found|No such file)/i.test(failure)) {
    return { hint: 'install it with: sudo apt install fuse3' }
  }
  if (/allow_other/.test(failure)) {
    return { hint: 'add the line user_allow_other to /etc/fuse.conf' }
  }
  return {}
}
