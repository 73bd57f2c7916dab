/**
 * The rules and limits that a command's help shows below its options. This module is loaded only
 * when help is requested. The notes refer to other commands in double quotes.
 */

/** The help notes of each command, keyed by the command's full name, such as `policy set`. */
export const HELP_NOTES: Readonly<Record<string, readonly string[]>> = {
  start: [
    'Another peer on the same machine needs only its own --data-dir. If the default ports are in use at its first start, it picks free ones and saves them in config.toml. Its ports never change by themselves after that.',
    'With --background, the log is written to background.log in the data directory. If the node is already running and no settings are given, the command succeeds without doing anything. To start at boot, see "service install".',
  ],
  web: [
    'On a device, dps-node must be running. The web app then has the permissions of the device, and --lan is not available.',
  ],
  connect: [
    'A device offers only WebDAV, at an address that works on that computer while dps-node is running.',
  ],
  'relay add': [
    'It lists what strangers will be able to fetch, and asks first. All machines of the drive use the relay. A new code of the same relay replaces the earlier one.',
    'On a machine without a drive, and on a device, the relay is used only for what "publish" serves from there.',
  ],
  'relay web': [
    "The name must point to the relay, whose operator must have allowed it. This machine gets and renews a certificate for it. Browsers must trust the relay's operator.",
    'Each use replaces all options of the previous one.',
  ],
  'relay invite': [
    'Run it while "relay serve" or a node is running on this machine. The code can be used once.',
  ],
  put: ['On a device, --ttl works only for single files.'],
  cp: [
    'The copy shares its stored data with the original, but counts towards quotas. Folders are never merged.',
    'If copying a folder fails partway, the partial copy is left in place.',
  ],
  find: ['Exits with 0 even if nothing matches.'],
  rm: [
    'Removed files go to the trash, unless it is turned off. Removing a file or folder ends its public policy, and a restore does not bring that back.',
    'With --if-version, a change anywhere inside a folder counts as a change to the folder.',
  ],
  undo: [
    'Your last change is the last one made by this device or user. For the owner, for tokens without a user and for S3 keys, it is the last one made through this node.',
    'Replaced and removed files are restored, moved files are moved back, and added files go to the trash.',
    'After a change that cannot be undone ("purge", "trash empty", or a change in a folder without a trash), you must give a path. Use the path shown by "trash ls", even if its folder has since been renamed.',
    'Changes that keep no earlier version are skipped: chmod in a mount, "policy apply", and files that "put" reports as updated.',
    'Paths that were later changed through another node are skipped. The output shows the number of that change, which you can undo with --change.',
  ],
  restore: [
    'To restore everything to an earlier point in time, see "history restore". To restore files from an off-site backup, see "vault restore".',
  ],
  'history restore': [
    'With --if-version, a change anywhere inside a folder counts as a change to the folder.',
  ],
  vault: [
    "To restore, you need the 24 recovery words, the vault's location, and the credentials for its storage.",
    'A vault contains the files, users and policies of its snapshots. Among other things, it does not contain the trash, passwords, tokens, links, devices or S3 keys. "recover" prints the full list.',
  ],
  status: ['Exits with 3 if any files cannot be read, or a disk is missing or does not respond.'],
  'repair ls': ['Exits with 3 if any file cannot be read.'],
  'node remove': ['Pins and published files without a policy stay on the node.'],
  get: [
    "With --force, a folder is merged into an existing one: files that already have the right content are left untouched, and local files that aren't in the source are listed and kept. A file never replaces a folder, or vice versa; a ticket from publish --as renames the local entry to NAME.kept-… instead.",
  ],
  publish: [
    'The CID is the key: whoever has it or the ticket can fetch what you publish, and other peers never learn it. With --ipfs, the content is public, because IPFS shows CIDs to every peer that it asks.',
    'Unless a node is running on this machine, and always with --serve or --web, the command runs as a temporary peer: it stores nothing, and serves the files in place until Ctrl-C. If your node is stopped, -q, -Q and --json fail instead, unless you add --serve, --web or --store.',
    'With -r, hidden files and files listed in a .dpsignore are skipped. That file uses .gitignore syntax, and applies even with --hidden. A path given on the command line is always published.',
  ],
  policy: [
    'These policies are built in: default keeps three copies, or one on each node if there are fewer than three; 1-copies to 9-copies keep that many copies; 2+1 to 16+4 use a Reed-Solomon erasure code.',
    'The public policy is like default, but anyone can read the files, and each copy is stored whole on one node regardless of its size. Only admins can apply this policy, or any other that announces files.',
    'With 4+2, a file is spread over six nodes, survives the loss of any two, and takes 1.5 times its size. Small files that arrive together are erasure coded together. If they add up to less than 1 MiB, they are first stored as full copies, and are erasure coded a few seconds later. All files are stored as full copies while too few nodes are online.',
    'Identical data is stored only once, under the strictest of the policies that apply to it.',
  ],
  'policy set': [
    'Fails if there are too few nodes for the policy. The default policy can also be changed, and "policy rm" resets it to three copies.',
    'With an erasure code, --min-copies 2 means that a write must store enough parts to survive one failure.',
    'With --keep-local, files already in the overflow vault are brought back; earlier versions and the trash may still move there. It fails if the files are larger than all disks combined.',
  ],
  'policy apply': [
    'Files that are later created in the folder also get the policy. Files that are moved there get it too, unless they would lose redundancy. Existing data is converted in the background. "stat" shows the policy of a path, and which folder it is inherited from.',
    'Earlier versions and the trash keep their policy. A file that shares data with them only switches to a weaker policy once they expire.',
  ],
  user: [
    'A user with --path sees only those folders and the names of their parents, and no cluster totals, metrics or nodes. A folder that does not exist is created.',
    'Permissions move with their folder. If it is deleted, they apply again when it is restored or when the user recreates it, but not to another folder with its name; "user ls" then shows a warning. They are checked at the moment a change is saved.',
    'An admin has access to everything, and gets their earlier folders back with another role. If a change gives a user more access, "user set" shows the difference, and asks on a terminal.',
    "When a folder is moved into a user's folders, the user can't see its earlier versions or trash from before the move, but these count towards their quota.",
    'To use --quota, the user must have exactly one writable folder.',
    'Users manage their own password, passkeys, logins, tokens and links under Account in the web app. A passkey works only at the host name where it was added, and not at an IP address. Setting a new password removes all passkeys.',
    'Logins are rate limited: after 10 failures for a name, one attempt is allowed every 30 seconds; after 100 failures from an address, one every second. Browsers and addresses that the user has logged in from before are counted separately. "web" always works.',
  ],
  token: [
    'The cluster stores only the hash of a token, so the token cannot be shown again.',
    'Once the drive has other users, an admin must pass --path, --metrics or --admin. A single admin account counts as your own.',
    'Anything created with a token expires or is revoked along with it. A read-only token cannot create tokens or links, or take locks.',
    'With a token that is limited to certain folders, commands accept only paths in those folders, and no CIDs.',
    'Each user can have up to 1,000 tokens and links, or fewer if their paths are many or long. Expired ones are removed from the lists after 30 days.',
  ],
  share: [
    'A link moves with its folder. A different folder that later takes the same name is not shared. A link to a file shows whatever is saved under that name, and ends when the name has been vacant for 10 seconds.',
    'With --upload, existing files are never replaced. Uploaded files count towards the limits of the link even after they are removed.',
  ],
  quota: [
    'A quota limits a folder and everything in it, for every user, protocol and node. A change that does not fit is rejected; nothing is deleted to make space for it.',
    'Files can use up to the quota. Unfinished uploads can use the same amount again, and "quota cancel-uploads" cancels them.',
    'Including earlier versions and the trash, files can use up to twice the quota. "trash empty --all" frees that space, and can be run even by a user who only has access to this folder. A bucket keeps its versions until an S3 client deletes them.',
    'Including data that remains only in history snapshots, the total can reach ten times the quota. That space is freed as older history snapshots expire.',
    'Quotas count file sizes, ignoring copies and deduplication. Each version counts in full, so disk images and databases need a larger quota, or "trash keep" set to 0.',
    'Each limit also caps the number of entries or versions at one per 4 KiB of quota, with a minimum of 1,000.',
    'A folder with a quota cannot be moved or removed, and neither can its parent folders. Run "quota rm" first.',
    'Between garbage collections, each node accepts writes of up to ten times the quota, including failed writes. "gc" runs a collection immediately.',
  ],
  audit: [
    "Changes to permissions and members are recorded on every member. For each user and node, the cluster keeps the last 1,000 changes to tokens, links, public buckets and the user's own login. It keeps the last 50,000 other changes, and always keeps them for at least 90 days, rejecting new changes if necessary.",
    'Other changes made through this node, failed logins, and requests denied for lack of permission are recorded only on this node. That log is limited to 88 MiB, and the owner of the machine can alter it.',
  ],
}
