/**
 * What the full tests need besides Node.js. A test that lacks something is skipped.
 *
 *   node scripts/test-needs.mjs    prints the missing packages of Debian, which `.ci/run` installs
 */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const CACHE = process.env.XDG_CACHE_HOME || join(homedir(), '.cache')

const onPath = (command) =>
  (process.env.PATH ?? '').split(delimiter).some((folder) => existsSync(join(folder, command)))
const pythonImports = (name) =>
  ['python3', '/usr/bin/python3'].some(
    (python) => spawnSync(python, ['-c', `import ${name}`]).status === 0,
  )

/** @param debian the name of a package */
const apt = (purpose, debian, isThere) => ({
  purpose,
  debian,
  remedy: `apt-get install ${debian}`,
  isThere,
})
const program = (purpose, command, debian = command) => apt(purpose, debian, () => onPath(command))
/** What `.ci/install` puts below the cache. `path` is one of its files. */
const installed = (purpose, name, path) => ({
  purpose,
  remedy: `.ci/install ${name}`,
  isThere: () => existsSync(join(CACHE, `dps-node-${name}`, path)),
})

const NEEDS = [
  {
    purpose: 'mounts, small disks and several hosts on one machine',
    remedy: 'run the tests as root, on Linux',
    isThere: () => process.platform === 'linux' && process.getuid() === 0,
  },
  program('several hosts on one machine', 'ip', 'iproute2'),
  program('home routers', 'nft', 'nftables'),
  program('a router with UPnP', 'miniupnpd', 'miniupnpd-nftables'),
  program('completion in fish', 'fish'),
  program('completion in zsh', 'zsh'),
  program('zip files as others unpack them', 'unzip'),
  program('certificates and keys as others read them', 'openssl'),
  program('clients and verifiers in Python', 'python3'),
  apt('the Python client in examples/', 'python3-venv', () => pythonImports('ensurepip')),
  program('a vault as Python reads it', 'age'),
  ...['brotli', 'cryptography', 'mnemonic'].map((name) =>
    apt('a vault as Python reads it', `python3-${name}`, () => pythonImports(name)),
  ),
  program('the update from an older commit', 'git'),
  program("the erasure code of Intel's ISA-L", 'cc', 'gcc'),
  apt("the erasure code of Intel's ISA-L", 'libisal-dev', () => existsSync('/usr/include/isa-l.h')),
  program('the web app in a browser', 'chromium'),
  program('thumbnails of videos', 'ffmpeg'),
  program('thumbnails of videos', 'bwrap', 'bubblewrap'),
  program('a browser that trusts a node', 'certutil', 'libnss3-tools'),
  program('certificates through a relay', 'pebble'),
  program('reverse proxies', 'nginx'),
  program('reverse proxies', 'caddy'),
  program('S3 and WebDAV', 'rclone'),
  program('S3', 'restic'),
  program('S3', 'aws', 'awscli'),
  apt('S3', 'python3-boto3', () => pythonImports('boto3')),
  program('S3', 's3cmd'),
  program('S3', 's3fs'),
  program("Nextcloud's sync client", 'nextcloudcmd', 'nextcloud-desktop-cmd'),
  program('WebDAV', 'litmus'),
  program('WebDAV', 'cadaver'),
  program('WebDAV', 'mount.davfs', 'davfs2'),
  program('mounts', 'aria2c', 'aria2'),
  program('mounts', 'fio'),
  program('mounts', 'rsync'),
  program('backups onto a mount', 'rsnapshot'),
  program('watchers of a mount', 'inotifywait', 'inotify-tools'),
  program('a media server on a mount', 'minidlnad', 'minidlna'),
  program('a share for Windows', 'smbd', 'samba'),
  program('a share for Windows', 'smbclient'),
  apt(
    'a share for Windows',
    'samba-vfs-modules',
    () => spawnSync('sh', ['-c', 'ls /usr/lib/*/samba/vfs/fruit.so']).status === 0,
  ),
  program('mounts of ordinary users', 'fusermount3', 'fuse3'),
  program('sync on a pool of disks', 'mergerfs'),
  program('sync with editors', 'vim'),
  program('sync on exFAT', 'mkfs.exfat', 'exfatprogs'),
  program('sync on exFAT', 'mount.exfat-fuse', 'exfat-fuse'),
  program('the glibc that the executables need', 'readelf', 'binutils'),
  program('the executable for arm64', 'qemu-aarch64', 'qemu-user'),
  // It depends on libc6-arm64-cross.
  apt('the executable for arm64', 'libstdc++6-arm64-cross', () =>
    existsSync('/usr/aarch64-linux-gnu/lib/libstdc++.so.6'),
  ),
  program('a data directory on NTFS', 'ntfs-3g'),
  program('a disk without mmap', 'mergerfs'),
  program('the playbook in deploy/', 'ansible-playbook', 'ansible-core'),
  installed('IPFS', 'kubo', 'bin/ipfs'),
  installed('IPFS', 'helia', 'node_modules/helia'),
  installed('a peer built on go-libp2p', 'go-peer', 'go-peer'),
  installed('the Compose file in deploy/', 'compose', 'bin/docker-compose'),
  installed('the Python client in examples/', 'grpc-python', 'installed.txt'),
  installed('the alerts in deploy/', 'promtool', 'usr/bin/promtool'),
  installed('vaults in MinIO, Garage and SeaweedFS', 's3-servers', 'bin/weed'),
  installed('the suites for file systems', 'suites', 'bin/pjdfstest'),
  {
    ...installed('the Windows build of Node.js', 'wine', 'bcryptprimitives.dll'),
    remedy: 'apt-get install wine wine64 binutils-mingw-w64-x86-64, then .ci/install wine',
  },
  ...[
    ['signed notes as Go reads them', 'go', 'install Go'],
    ['the unit in deploy/', 'systemd-analyze', 'install systemd'],
    ['the manifest for Kubernetes in deploy/', 'kubeconform', 'install kubeconform'],
  ].map(([purpose, command, remedy]) => ({ purpose, remedy, isThere: () => onPath(command) })),
  {
    purpose: 'the checker of linearizability',
    remedy: 'set DPS_TEST_HISTORIES to a folder with recorded histories of other stores',
    isThere: () => process.env.DPS_TEST_HISTORIES !== undefined,
  },
]

/** @returns {{ purpose: string, remedy: string, debian?: string }[]} */
export const missingNeeds = () => NEEDS.filter(({ isThere }) => !isThere())

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  for (const { debian } of missingNeeds()) if (debian !== undefined) console.log(debian)
}
