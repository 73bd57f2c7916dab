/**
 * FROZEN: never change a text in this file.
 *
 * Below feature level 3, results store the English texts of errors. A result that is too large
 * makes its whole command fail, so the length of a text can decide whether a command applies. These
 * are the texts of feature level 1, which replaying old logs requires.
 */
import { posixWord } from '../../base/index.js'
import type { StateError, StateErrorKind } from './state-errors.js'

type Texts = [message: string, hint?: string]

const TEXT_PROBLEMS: Record<string, string> = {
  empty: 'it is empty',
  dots: 'it points elsewhere',
  slash: 'it holds a "/"',
  nul: 'it holds a NUL',
  surrogate: 'it is not Unicode text',
  ...Object.fromEntries(
    [255, 1024, 4096].map((max) => [`over${max}`, `it is longer than ${max} bytes`]),
  ),
}

const BUDGETS: Record<
  string,
  { what: string; hint(path: string): string; hintBelow?(path: string): string }
> = {
  files: {
    what: 'its files',
    hint: () => 'remove files there; see what takes the room: dps-node quota ls',
    hintBelow: (path) => `remove files in ${path}`,
  },
  uploads: {
    what: 'its unfinished uploads',
    hint: (path) => `wait until they end, or cancel them: dps-node quota cancel-uploads ${path}`,
    hintBelow: (path) => `cancel your own uploads: dps-node quota cancel-uploads ${path}`,
  },
  past: {
    what: 'its files, earlier versions and trash',
    hint: (path) =>
      `empty the trash, with the earlier versions: dps-node trash empty --all ${path}`,
    hintBelow: (path) =>
      `empty your trash, with the earlier versions (ask an admin for those that came with a moved folder): dps-node trash empty --all ${path}`,
  },
  history: {
    what: 'its files and all that the history keeps of it',
    hint: (path) =>
      `wait until older sealed states end, or ask an admin to raise the quota: dps-node quota set ${path} SIZE`,
  },
}

const FROZEN: Partial<Record<StateErrorKind, (...args: string[]) => Texts>> = {
  notFound: (path) => [`${path} does not exist`],
  exists: (path) => [`${path} exists`],
  notDirectory: (path) => [`${path} is not a directory`],
  notFile: (path) => [`${path} is not a file`],
  isDirectory: (path) => [`${path} is a directory`],
  isRoot: (path) => [`${path} cannot be moved, removed or replaced`],
  directoryRemoved: () => ['the directory was removed'],
  notEmpty: (path) => [
    `${path} is not empty`,
    `remove it with all that is in it: dps-node rm -r ${posixWord(path)}`,
  ],
  copyIntoItself: (from, to) => [`a directory can't be copied into itself: ${from} to ${to}`],
  tooManyNames: (count) => [`a path of ${count} names is too long`],
  invalidName: (quoted, problem) => [`name ${quoted}: ${TEXT_PROBLEMS[problem]}`],
  invalidKey: (quoted, problem) => [`key ${quoted}: ${TEXT_PROBLEMS[problem]}`],
  invalidTarget: (quoted, problem) => [`symlink target ${quoted}: ${TEXT_PROBLEMS[problem]}`],
  tooDeep: (levels) => [
    `folders can be nested at most ${levels} levels deep`,
    'choose a place nearer to the top; a moved folder counts with the most levels that it has had',
  ],
  tooManyLookups: () => [
    'too many changes at once in such deep folders',
    'change fewer files and folders at a time, or move their folder nearer to the top',
  ],
  gone: (path, expected) => [
    `${path} is not at version ${expected} any longer: it is gone`,
    'look at it again, then decide',
  ],
  changed: (path, expected, version) => [
    `${path} is not at version ${expected} any longer: it is at version ${version}`,
    'look at it again, then decide',
  ],
  basisChanged: () => ['the bucket or its policy has changed'],
  transactionOver: (id) => [`transaction ${id} is over`, 'its lease ran out: put it again'],
  contentGone: () => [
    'the file shares its bytes with one that was removed or rewritten meanwhile',
    'try again',
  ],
  outOfScope: () => [
    'this file or folder is no longer in your folders',
    'nothing was changed there; it was moved, or your rights have changed',
  ],
  readOnly: () => ['nothing was changed: this folder is read-only for you'],
  readOnlyAbove: () => ['nothing was changed: the folder above this one is read-only for you'],
  readOnlyInside: () => ['nothing was changed: this folder contains one that is read-only for you'],
  publicNeedsAdmin: () => [
    'only an admin can make a path public',
    'create a link instead: dps-node share PATH',
  ],
  fewerCopiesByDevice: () => ["a device can't give this path fewer copies"],
  fewerCopiesNeedAdmin: () => [
    'only an admin can give the top folder or a bucket with object lock fewer copies',
  ],
  expiryByDevice: () => ["a device can't let folders or stored files expire", 'run this on a node'],
  bucketIsNotFolder: (name) => [
    `/${name} can't be a folder: an S3 client has made the bucket s3://${name}`,
    `choose another name, or use an S3 client; to list its objects: dps-node ls s3://${name}`,
  ],
  folderInBucket: () => ['a bucket has no folders'],
  notFileInBucket: (kind) => [`a bucket can only contain files, no ${kind}`],
  lockedObject: () => ['Access Denied because object protected by object lock.'],
  lockedBucket: (name) => [
    `${name} is protected by object lock`,
    "it can't be renamed or replaced; an S3 client can delete it after its last version is deleted",
  ],
  moveIntoLockedBucket: (path) => [
    `${path} is in a bucket with object lock`,
    'copy the file there instead',
  ],
  moveIntoUploads: () => ['/.s3-uploads is only for uploads of S3'],
  folderInUpload: () => ["an unfinished upload can't contain folders"],
  uploadInItself: () => ["a folder can't be in an upload for itself"],
  versionGone: () => [
    'this version is no longer kept',
    'list what can be restored: dps-node trash ls',
  ],
  contentNotKept: (path) => [`the cluster no longer keeps ${path}`],
  restoreOverEntry: (path) => [
    `${path} exists`,
    `move it away first: dps-node mv ${posixWord(path)} ${posixWord(`${path} (new)`)}`,
  ],
  parentRemoved: (name) => [`the folder of '${name}' was removed`],
  lostInVault: () => [
    'a vault has lost this file, and a later version still refers to its bytes there',
    'first put that version again, or purge it; list it with: dps-node repair ls',
  ],
  unknownPolicy: (name) => [
    `there is no policy '${name}'`,
    'list the policies with: dps-node policy ls',
  ],
  tooManyPolicies: (max) => [`${max} folders have a policy of their own already`],
  tooManyQuotas: (max) => [`${max} folders have a quota already`],
  tooManyWindows: (max) => [
    `${max} folders have a time of their own already`,
    'list them: dps-node trash keep',
  ],
  rootExpiry: () => ['the top folder can not expire'],
  expiryTooLate: () => ['an entry can expire after at most 100 years'],
  hasQuota: (path, limited) => [
    `${path} can't be moved or removed, because ${limited === path ? 'it' : limited} has a quota`,
    `an admin can remove the quota: dps-node quota rm ${posixWord(limited)}`,
  ],
  folderFull: (path, budget, limit) => [
    `no room in ${path}: ${BUDGETS[budget]!.what} may have ${limit} together`,
    BUDGETS[budget]!.hint(posixWord(path)),
  ],
  sharedQuotaFull: (path, budget, own) => [
    `no room in ${own}: it shares the quota of ${path}, which is used up`,
    `ask an admin for more room in ${posixWord(path)}${remedyBelow(budget, own)}`,
  ],
  hiddenQuotaFull: () => ['no room: a quota is used up', 'ask an admin for more room'],
  driveTooLarge: () => ['all contents together have too many bytes'],
  noTransaction: () => ['a file is put under no transaction'],
  invalidFile: () => ['no file id, or too long a name of a policy'],
  noBundle: () => ['a file has no bundle'],
  noPlacement: () => ['a file has no placement'],
  noPath: () => ['no path is given'],
  sliceAsFile: () => ['this CID names an erasure coded slice, not a file'],
  tooFewSegments: () => ['a file has too few segments'],
  sliceOfOtherExtent: () => ['the slice belongs to another extent'],
  sliceHolders: () => ['each slice of an extent needs one holder'],
  tooFewHolders: () => ['too few holders of an extent have its bytes'],
  holderCount: (max) => [`an extent needs 1 to ${max} different holders`],
  notMember: (peerId) => [`${peerId} is not a member of the cluster`],
  wrongSize: (actual, expected) => [`the content has ${actual} bytes, not ${expected}`],
}

/** Returns the message and hint that feature level 1 has for an error. */
export function frozenTexts({ kind, args, message, hint = '' }: StateError): Texts {
  return FROZEN[kind]?.(...args) ?? [message, hint]
}

function remedyBelow(budget: string, own: string): string {
  const remedy = BUDGETS[budget]!.hintBelow?.(posixWord(own))
  return remedy === undefined ? '' : `, or ${remedy}`
}
