/**
 * Defines the commands that publish, read, pin and verify content. Most of them accept either a CID
 * or a path in the drive.
 */

import { durationArgument, momentArgument, SettingOption, sizeArgument } from '../options.js'
import type { Build } from './build.js'

const STALE = 'for a path: ask only this node, which may not know the latest changes'

const CARE = 'let the cluster keep it on several nodes, for example 3-copies or 4+2'

const FROM =
  'for a CID of IPFS: fetch it from this gateway (http://127.0.0.1:8080) or node (/ip4/127.0.0.1/tcp/4001)'

const AT = 'for a path: as it was in a block, at a time (2026-12-22 09:00), or some time ago (2d)'

// Each of these three options makes the command run as a temporary peer.
const bootstrap = () =>
  new SettingOption(
    '--bootstrap <multiaddr>',
    'network.bootstrap',
    'be a temporary peer, and connect to this one; may be repeated',
  )
const listen = () =>
  new SettingOption(
    '--listen <multiaddr>',
    'network.listen',
    'be a temporary peer on this address, for example to pass a firewall',
    { showsDefault: false },
  )
const noMdns = () =>
  new SettingOption(
    '--no-mdns',
    'network.mdns',
    "be a temporary peer that doesn't search the local network",
  )

/**
 * Registers the content commands: `publish`, `get`, `cat`, `ls`, `stat`, `du`, `pin`, `gc` and
 * `verify`.
 */
export function addContentCommands({ program, act, leaf, group }: Build): void {
  act(
    leaf(
      program,
      'publish <path...>',
      'offer files and folders to others, and print a ticket; "-" is stdin',
      'publish -r photos --name holiday',
    )
      .option('-r, --recursive', 'publish folders and everything in them')
      .option('--hidden', 'with -r, also publish entries whose names begin with a dot')
      .option('-q, --quiet', 'print only CIDs')
      .option('-Q, --quieter', 'print only the CID of the last file or folder')
      .option('--only-hash', 'compute CIDs without storing anything')
      .option('--force-read', 'read all files, even those that have not changed')
      .addOption(
        new SettingOption(
          '--chunk-size <size>',
          'publish.chunk_size',
          'chunk size, 64KiB to 4MiB, or auto',
        ),
      )
      .addOption(new SettingOption('--chunker <kind>', 'publish.chunker', 'fixed or fastcdc'))
      .addOption(
        new SettingOption('--replicate <n>', 'publish.replicate', 'also copy to this many peers'),
      )
      .addOption(new SettingOption('--ttl <duration>', 'publish.ttl', 'unpin after this time'))
      .addOption(new SettingOption('--no-pin', 'publish.pin', "don't pin; gc may delete it"))
      .option('--policy <name>', CARE)
      .option('--name <name>', 'name in the ticket and of the pin (default: the file name)')
      .option('--ipfs', 'also offer it to programs that speak IPFS, and print its CID there')
      .option('--serve', 'be a temporary peer: store nothing, and serve until Ctrl-C')
      .addOption(bootstrap())
      .addOption(listen())
      .addOption(noMdns()),
    async () => (await import('../content/publish.js')).publish,
  )
  const maxEntries = () =>
    new SettingOption('--max-entries <n>', 'get.max_entries', 'refuse folders with more entries')
  const timeout = () =>
    new SettingOption(
      '--timeout <duration>',
      'get.timeout',
      'fail after this time without an answer',
    )
  act(
    leaf(
      program,
      'get <ticket|cid|path>',
      'save a file or folder here; continues an interrupted get',
      'get zDMZof1m… -o photos',
    )
      .option('-o, --output <out>', 'where to write (default: the name or the CID; "-" is stdout)')
      .option('--force', 'overwrite existing files')
      .option('--from <address>', FROM)
      .addOption(maxEntries())
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout())
      .addOption(bootstrap())
      .addOption(listen())
      .addOption(noMdns()),
    async () => (await import('../content/get.js')).get,
  )
  act(
    leaf(
      program,
      'cat <ticket|cid|path>',
      "write a file's bytes to stdout",
      'cat zDMZof1m… --offset 1MiB --length 64KiB',
    )
      .option('--offset <n>', 'start at this byte (default: 0)', sizeArgument('--offset'))
      .option('--length <n>', 'stop after this many bytes', sizeArgument('--length'))
      .option('--from <address>', FROM)
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout())
      .addOption(bootstrap())
      .addOption(listen())
      .addOption(noMdns()),
    async () => (await import('../content/cat.js')).cat,
  )
  const contents = async () => await import('../content/content.js')
  act(
    leaf(
      program,
      'ls [cid|path]',
      'list a folder (default: /, the root of the cluster)',
      'ls /photos -l',
    )
      .option('-l, --long', 'also show kind and size')
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout()),
    async () => (await contents()).ls,
  )
  act(
    leaf(
      program,
      'stat <cid|path>',
      'show size, chunks, sha256 and where the copies are',
      'stat zDMZof1m… --json',
    )
      .option('--chunks', 'list each chunk of a file: number, CID, size and the nodes that have it')
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout()),
    async () => (await contents()).stat,
  )
  act(
    leaf(
      program,
      'du [cid|path]',
      'show the sizes of the folders in a folder (default: /)',
      'du /photos',
    )
      .option('--stale', STALE)
      .addOption(timeout()),
    async () => (await import('../content/du.js')).du,
  )
  const pin = group('pin', 'choose what this node keeps', 'pin ls')
  act(
    leaf(
      pin,
      'add <cid|path...>',
      'fetch content and keep it; a folder of the cluster also with what is added later',
      'pin add /photos',
    )
      .option('--policy <name>', CARE)
      .option('--name <name>', 'name of the pin')
      .addOption(maxEntries())
      .option(
        '--ttl <duration>',
        'unpin after this time (default: never)',
        durationArgument('--ttl'),
      )
      .addOption(timeout()),
    async () => (await contents()).pinAdd,
  )
  act(
    leaf(pin, 'rm <cid|path...>', 'unpin content; gc may delete it then', 'pin rm zDMZof1m…'),
    async () => (await contents()).pinRemove,
  )
  act(
    leaf(pin, 'ls [cid]', 'list pins, for example what this node has published', 'pin ls').option(
      '-l, --long',
      'also show kind, size and end',
    ),
    async () => (await contents()).pinList,
  )
  act(
    leaf(program, 'gc', 'free the space of chunks that nothing needs', 'gc --dry-run')
      .option('--dry-run', 'only show what would be freed')
      .option('--all', 'also free what interrupted gets and publishes need to continue')
      .option('--former', 'also free files of clusters that this node has left')
      .option('--force', 'with --former: do not ask'),
    async () => (await contents()).gc,
  )
  act(
    leaf(
      program,
      'verify [cid]',
      'read and check every chunk; exit 3 if something is damaged',
      'verify --repair',
    )
      .option(
        '--repair',
        'fetch damaged chunks from other peers; rebuild damaged volumes without their unreadable blocks',
      )
      .option('--force', 'with --repair: give up the files on the missing disks of a pool')
      .option(
        '--quick',
        'ask all nodes of the cluster whether they have their files, without reading them, and repair what is missing',
      ),
    async () => (await contents()).verify,
  )
}
