/**
 * Defines the commands that publish, read, pin and verify content. Most of them accept either a CID
 * or a path in the drive.
 */

import {
  durationArgument,
  momentArgument,
  SettingOption,
  sizeArgument,
  wholeNumber,
  YES,
} from '../options.js'
import { repeated } from './access.js'
import type { Build } from './build.js'

const STALE = "read a path from this node's local state, which may be out of date"

const CARE = 'store it across the cluster with this policy, for example 3-copies or 4+2'

const FROM =
  'fetch an IPFS CID from this gateway (http://127.0.0.1:8080) or node (/ip4/127.0.0.1/tcp/4001)'

const AT =
  'read a path as it was at a history block, a time (2026-12-22 09:00) or some time ago (2d)'

// Each of these three options makes the command run as a temporary peer.
const bootstrap = () =>
  new SettingOption(
    '--bootstrap <address>',
    'network.bootstrap',
    'run as a temporary peer and connect to this HOST, HOST:PORT or multiaddr; may be repeated',
  )
const listen = () =>
  new SettingOption(
    '--listen <multiaddr>',
    'network.listen',
    'run as a temporary peer listening on this address, for example to get through a firewall',
    { showsDefault: false },
  )
const noMdns = () =>
  new SettingOption(
    '--no-mdns',
    'network.mdns',
    'run as a temporary peer without discovering peers on the local network',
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
      'make files and folders available to others, and print a ticket; "-" reads stdin',
      'publish -r photos --name holiday',
    )
      .option('-r, --recursive', 'publish folders and everything in them')
      .option('--hidden', 'with -r, also publish files and folders whose names start with a dot')
      .option('-q, --quiet', 'print only CIDs')
      .option('-Q, --quieter', 'print only the CID of the last file or folder')
      .option('--only-hash', 'compute CIDs without storing anything')
      .option('--force-read', 'read all files, even those that have not changed')
      .addOption(
        new SettingOption(
          '--chunk-size <size>',
          'publish.chunk_size',
          'chunk size, from 64KiB to 4MiB, or auto',
        ),
      )
      .addOption(
        new SettingOption(
          '--chunker <kind>',
          'publish.chunker',
          'chunking algorithm: fixed or fastcdc',
        ),
      )
      .addOption(
        new SettingOption(
          '--replicate <n>',
          'publish.replicate',
          'keep copies on this many of the peers that you have chosen',
        ),
      )
      .option(
        '--friend <peer-id>',
        'choose this peer for the copies, besides those in exchange.friends and exchange.allow; may be repeated',
        repeated,
      )
      .addOption(new SettingOption('--ttl <duration>', 'publish.ttl', 'unpin after this duration'))
      .addOption(
        new SettingOption('--no-pin', 'publish.pin', "don't pin the content, so gc may delete it"),
      )
      .option('--policy <name>', CARE)
      .option('--yes', YES)
      .option('--name <name>', 'name for the ticket and the pin (default: the file name)')
      .option(
        '--as <label>',
        'print a ticket that always leads to the newest version published with this label',
      )
      .option('--ipfs', 'also make it public on IPFS, and print its IPFS CID')
      .option(
        '--serve',
        'run as a temporary peer that stores nothing and serves the files until Ctrl-C',
      )
      .option('--web', 'like --serve, and also print a link and a QR code for browsers')
      .option(
        '--web-port <port>',
        'like --web, on this port (default: any free port)',
        wholeNumber('--web-port', 1, 65_535),
      )
      .addOption(
        new SettingOption(
          '--store',
          'publish.store',
          'store it on the node even if that is stopped, remote or closed to other peers',
        ),
      )
      .addOption(bootstrap())
      .addOption(listen())
      .addOption(noMdns()),
    async () => (await import('../content/publish.js')).publish,
  )
  const maxEntries = () =>
    new SettingOption(
      '--max-entries <n>',
      'get.max_entries',
      'reject published folders with more entries than this',
    )
  const timeout = () =>
    new SettingOption(
      '--timeout <duration>',
      'get.timeout',
      'fail if there is no response for this long',
    )
  act(
    leaf(
      program,
      'get <ticket|cid|path>',
      'download a file or folder, resuming if it was interrupted',
      'get zDMZof1m… -o photos',
    )
      .option(
        '-o, --output <out>',
        'output path, or the folder to save a ticket in (default: the name or the CID; "-" is stdout)',
      )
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
      .option('--offset <n>', 'start at this byte offset (default: 0)', sizeArgument('--offset'))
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
      'list a folder (default: /, the root of the drive)',
      'ls /photos -l',
    )
      .option('-l, --long', 'also show type and size')
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout()),
    async () => (await contents()).ls,
  )
  act(
    leaf(
      program,
      'stat <cid|path>',
      "show a file's size, chunks and SHA-256, and where its copies are",
      'stat zDMZof1m… --json',
    )
      .option(
        '--chunks',
        'list each chunk of a file with its number, CID, size and the nodes that store it',
      )
      .option('--at <block|time>', AT, momentArgument)
      .option('--stale', STALE)
      .addOption(timeout()),
    async () => (await contents()).stat,
  )
  act(
    leaf(
      program,
      'du [cid|path]',
      'show the size of each subfolder of a folder (default: /)',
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
      'add <cid|ticket|path...>',
      'fetch content and keep it on this node; for a folder in the drive, this includes files added later',
      'pin add /photos',
    )
      .option('--policy <name>', CARE)
      .option('--yes', YES)
      .option('--name <name>', 'name of the pin')
      .option(
        '--max-size <size>',
        'with a ticket from publish --as, skip larger versions (default: twice the current size, and at least 1GiB)',
        sizeArgument('--max-size'),
      )
      .addOption(maxEntries())
      .option(
        '--ttl <duration>',
        'unpin after this duration (default: never)',
        durationArgument('--ttl'),
      )
      .addOption(timeout()),
    async () => (await contents()).pinAdd,
  )
  act(
    leaf(
      pin,
      'rm <cid|path|label...>',
      'unpin content, end or unfollow a name, and withdraw the copies that you have ordered',
      'pin rm zDMZof1m…',
    ),
    async () => (await contents()).pinRemove,
  )
  act(
    leaf(
      pin,
      'ls [cid]',
      'list pins with their names and states: published files, and copies for others',
      'pin ls',
    ).option('-l, --long', 'also show type, size and expiry'),
    async () => (await contents()).pinList,
  )
  act(
    leaf(program, 'gc', 'reclaim the disk space of deleted files and of the cache', 'gc --dry-run')
      .option('--dry-run', 'only show what would be freed')
      .option('--all', 'also delete the data kept for resuming an interrupted get or publish')
      .option('--former', 'also delete files from clusters that this node has left')
      .option('--force', "with --former, don't ask for confirmation"),
    async () => (await contents()).gc,
  )
  act(
    leaf(
      program,
      'verify [cid]',
      'read and check every chunk on all disks; exits with 3 if anything is damaged or a disk was skipped',
      'verify --repair',
    )
      .option(
        '--repair',
        'replace damaged chunks with copies from other peers, and rebuild damaged volumes without their unreadable blocks',
      )
      .option('--force', "with --repair, give up on the files that were on a pool's missing disks")
      .option(
        '--quick',
        'check that every node in the cluster has its files, without reading them, and repair any that are missing',
      ),
    async () => (await contents()).verify,
  )
}
