/**
 * The rules and limits that a command's help shows below its options. This module is loaded only
 * when help is requested. The notes refer to other commands in double quotes.
 */

/** The help notes of each command, keyed by the command's full name, such as `policy set`. */
export const HELP_NOTES: Readonly<Record<string, readonly string[]>> = {
  put: ['On a device, --ttl works only for single files.'],
  cp: [
    'The copy shares the stored bytes, but counts for quotas. Folders are never merged.',
    'If the copy of a folder fails midway, the part that was copied stays.',
  ],
  find: ['It exits with 0 also if nothing matches.'],
  rm: [
    'Removed files go to the trash, unless it is off. Those of a removed folder with the policy public stay public until "trash empty", or until the folder expires.',
    'With --if-version, a change below a folder counts too.',
  ],
  undo: [
    'Your last change is that of this device or user. For the owner and S3 keys, it is the last one through this node.',
    'Replaced and removed files come back, moved ones go back, and added ones go to the trash.',
    'After a change that cannot be undone ("purge", "trash empty", a change in a folder without a trash), it needs a path. That is the path which "trash ls" shows, also after its folder was renamed.',
    'It skips changes that keep no earlier version: chmod in a mount, "policy apply", and files that "put" lists as updated.',
    'If a path was changed again through another node, it stays, and the output has the number for --change.',
  ],
  restore: [
    'For a whole earlier state, see "history restore". For files in an off-site backup, see "vault restore".',
  ],
  'history restore': ['With --if-version, a change below a folder counts too.'],
  vault: [
    'A restore needs the 24 words, the location of the vault, and the login of its store.',
    'A vault has the files, people and policies of its snapshots. Among other things, it lacks the trash, passwords, tokens, links, devices and S3 keys. "vault rebuild" prints the whole list.',
  ],
  status: ['It exits with 3 if files cannot be read.'],
  'repair ls': ['It exits with 3 if a file cannot be read.'],
  'node remove': ['Pins and published files without a policy stay on the node.'],
  get: [
    "With --force, a folder is merged into an existing one: files with the right content stay untouched, and local entries that it doesn't have are listed and kept. A file never replaces a folder, nor a folder a file.",
  ],
  publish: [
    'A CID is announced to other peers, so it is not a secret: anybody who can reach this node can fetch what you publish.',
    'Without a data directory, or with --serve, it is a temporary peer: it keeps nothing, and serves the files from where they are until Ctrl-C.',
    'With -r, hidden entries and those that a .dpsignore lists are left out. That file has the syntax of .gitignore, and applies even with --hidden. A path that you name is always published.',
  ],
  policy: [
    'These policies always exist. default: three copies, or one on each node while there are fewer. 1-copies to 9-copies: that many. 2+1 to 16+4: a Reed-Solomon erasure code.',
    'public is like default, but everybody may read the files, and each copy is on one node, however large it is. Only admins can give a path this policy, or another one that announces files.',
    'With 4+2, six nodes hold a file, any two of them may fail, and it takes 1.5 times its size. Files of up to 4 MiB get whole copies first, and are coded together some seconds later. So do all files while too few nodes are online.',
    'Deduplication: equal bytes are stored once, as the strictest of their policies says.',
  ],
  'policy set': [
    'It fails if there are too few nodes for the policy. The policy default can be changed too, and "policy rm" makes it three copies again.',
    'With an erasure code, --min-copies 2 means enough slices to survive one failure.',
    'With --keep-local, files that have moved come back; earlier versions and the trash may still move. It fails if the files are larger than all disks.',
  ],
  'policy apply': [
    'New files in the folder get the policy too, and so do those that are moved there. The nodes move the bytes in the background. "stat" shows the policy of a path, and the folder that it comes from.',
    'Earlier versions and the trash keep their policy. A file that shares bytes with them gets a weaker one only when they expire.',
  ],
  user: [
    'A person with --path sees only these folders and the names of those above: no sums of the cluster, no metrics, no nodes. A missing folder is created.',
    'Rights belong to the path. If the folder is renamed, "user ls" warns; change them with "user set". They count at the moment when a change is saved.',
    "A folder that is moved into a person's folders does not show them its earlier versions and its trash from before the move, but these count for their quota.",
    'With --quota, the person needs exactly one folder.',
    'In the web app, people manage their own password, passkeys, logins, tokens and links at Account. A passkey works at the host name at which it was added, not at an IP address. A new password removes all passkeys.',
    'Rate limit: after 10 failed logins for a name, one more is possible every 30 seconds; after 100 from an address, one every second. Browsers and addresses from which the person has logged in before are counted apart. "web" always works.',
  ],
  token: [
    'The cluster keeps only the hash of a token, so it cannot be shown again.',
    'What was created with a token ends with it. A read-only token creates no tokens or links, and takes no locks.',
    'With a token for some folders, commands take paths in these folders, and no CIDs.',
    'A person can have 1,000 tokens and links. Expired ones leave the lists after 30 days.',
  ],
  share: [
    'A link works only while the shared folder is at its path. Another folder that gets this name is not shared. A link to a file is for this name in this folder.',
    'With --upload, no file is replaced. Removing the added files does not give the link its room back.',
  ],
  quota: [
    'A quota limits a folder with everything below it, whoever adds files, through every protocol and node. A change that does not fit is refused, and nothing is dropped for it.',
    'The files may take the quota, and so may unfinished uploads, which "quota cancel-uploads" ends.',
    'With their earlier versions and the trash, the files may take twice the quota. "trash empty --all" makes room, also for a person who has only this folder. A bucket keeps its versions until an S3 client deletes them.',
    'With what only the history still keeps, all this may take ten times the quota. Room comes back when older sealed states end.',
    'Sizes are those of the files, without copies or deduplication. Each version counts whole, so disk images and databases need a larger quota or "trash keep" with 0.',
    'Each limit also allows one entry or version for each 4 KiB of the quota, and at least 1,000.',
    'A folder with a quota cannot be moved or removed, and neither can a folder above it. First run "quota rm".',
    'Between two garbage collections, each node accepts ten times the quota, also counting failed writes. "gc" collects at once.',
  ],
  audit: [
    'Every member has the changes of rights and members. The cluster keeps, for each person and node, the last 1,000 changes of tokens, links, public buckets and the own login, and the last 50,000 others. None of these others is dropped within 90 days: the next change is refused instead.',
    'Only this node has the other changes that were made through it, failed logins, and attempts that it refused for lack of rights. This log has at most 88 MiB. The owner of the machine can change it.',
  ],
}
