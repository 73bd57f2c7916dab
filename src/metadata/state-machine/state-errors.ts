/**
 * The errors with which commands reject changes to the namespace.
 *
 * A result stores only an error's kind and arguments, and the node that receives it builds the
 * text. Messages and hints can therefore be reworded at any time. Kinds, codes, reasons and
 * arguments are part of the format.
 */
import { DpsError, type ErrorCode, type ErrorReason, posixWord } from '../../base/index.js'

interface ErrorParts {
  code: ErrorCode
  reason?: ErrorReason
  message: string
  hint?: string
}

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

/** Describes a quota budget. `hintBelow` is for a user who can access only one of its subfolders. */
interface BudgetTexts {
  limit: string
  hint(path: string): string
  hintBelow?(path: string): string
}

const UPLOADS_LIMIT = 'the limit for its unfinished uploads'
const closeFiles = () => 'close or sync open files'
const sendFewer = () => 'upload fewer files at a time'

const BUDGETS: Record<string, BudgetTexts> = {
  files: {
    limit: 'its limit',
    hint: () =>
      'remove some files there, or ask an admin to raise the limit; to see how much is used, run: dps-node quota ls',
    hintBelow: (path) => `remove files in ${path}`,
  },
  uploads: {
    limit: UPLOADS_LIMIT,
    hint: (path) =>
      `wait for them to finish, or cancel them: dps-node quota cancel-uploads ${path}`,
    hintBelow: (path) => `cancel your own uploads: dps-node quota cancel-uploads ${path}`,
  },
  past: {
    limit: 'the limit for its files, earlier versions and trash',
    hint: (path) =>
      `empty the trash, including earlier versions: dps-node trash empty --all ${path}`,
    hintBelow: (path) =>
      `empty your trash, including earlier versions (only an admin can delete those from before you had access, or that came with a moved folder): dps-node trash empty --all ${path}`,
  },
  history: {
    limit: 'the limit for its files and their entire history',
    hint: (path) =>
      `wait for older history snapshots to expire, or ask an admin to raise the quota: dps-node quota set ${path} SIZE`,
  },
  // Nodes check these two before they propose a command.
  openFiles: {
    limit: 'the limit for the unsaved changes of its open files',
    hint: closeFiles,
    hintBelow: closeFiles,
  },
  arriving: { limit: UPLOADS_LIMIT, hint: sendFewer, hintBelow: sendFewer },
}

const STATE_ERRORS = {
  // Paths
  notFound: (path: string) => ({ code: 'NOT_FOUND', message: `${path} does not exist` }),
  exists: (path: string) => ({ code: 'ALREADY_EXISTS', message: `${path} exists` }),
  notDirectory: (path: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `${path} is not a directory`,
  }),
  notFile: (path: string) => ({ code: 'FAILED_PRECONDITION', message: `${path} is not a file` }),
  isDirectory: (path: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `${path} is a directory`,
  }),
  isRoot: (path: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `${path} cannot be moved, removed or replaced`,
  }),
  directoryRemoved: () => ({ code: 'NOT_FOUND', message: 'the directory was removed' }),
  notEmpty: (path: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `${path} is not empty`,
    hint: `to remove it and everything in it, run: dps-node rm -r ${posixWord(path)}`,
  }),
  copyIntoItself: (from: string, to: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `a directory can't be copied into itself: ${from} to ${to}`,
  }),
  tooManyNames: (count: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `a path of ${count} names is too long`,
  }),
  invalidName: (quoted: string, problem: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `name ${quoted}: ${TEXT_PROBLEMS[problem]}`,
  }),
  invalidKey: (quoted: string, problem: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `key ${quoted}: ${TEXT_PROBLEMS[problem]}`,
  }),
  invalidTarget: (quoted: string, problem: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `symlink target ${quoted}: ${TEXT_PROBLEMS[problem]}`,
  }),
  tooDeep: (levels: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `folders can be nested at most ${levels} levels deep`,
    hint: 'choose a less deeply nested location; a moved folder counts with the greatest depth it has ever had',
  }),
  tooManyLookups: () => ({
    code: 'RESOURCE_EXHAUSTED',
    message: 'too many changes at once in deeply nested folders',
    hint: 'change fewer files and folders at a time, or move them to a less deeply nested folder',
  }),
  // Conflicts
  gone: (path: string, expected: string) => ({
    code: 'ABORTED',
    message: `${path} has been moved or deleted since version ${expected}`,
    hint: 'check what has changed before trying again',
  }),
  changed: (path: string, expected: string, version: string) => ({
    code: 'ABORTED',
    message: `${path} has changed since version ${expected}: it is now at version ${version}`,
    hint: 'check what has changed before trying again',
  }),
  basisChanged: () => ({
    code: 'FAILED_PRECONDITION',
    message: 'the bucket or its policy has changed',
  }),
  transactionOver: (_id: string) => ({
    code: 'FAILED_PRECONDITION',
    message: 'the upload has expired',
    hint: 'upload the file again',
  }),
  contentGone: () => ({
    code: 'UNAVAILABLE',
    reason: 'CONTENT_GONE',
    message: 'the file shares data with another file that was removed or rewritten in the meantime',
    hint: 'try again',
  }),
  // Permissions
  outOfScope: () => ({
    code: 'PERMISSION_DENIED',
    message: 'this file or folder is no longer in your folders',
    hint: 'nothing was changed there; it was moved, or your rights have changed',
  }),
  readOnly: () => ({
    code: 'PERMISSION_DENIED',
    reason: 'READ_ONLY_FOLDER',
    message: 'nothing was changed: this folder is read-only for you',
  }),
  readOnlyAbove: () => ({
    code: 'PERMISSION_DENIED',
    reason: 'READ_ONLY_FOLDER',
    message: 'nothing was changed: the folder above this one is read-only for you',
  }),
  readOnlyInside: () => ({
    code: 'PERMISSION_DENIED',
    reason: 'READ_ONLY_FOLDER',
    message: 'nothing was changed: this folder contains one that is read-only for you',
  }),
  publicNeedsAdmin: () => ({
    code: 'PERMISSION_DENIED',
    message: 'only an admin can make a path public',
    hint: 'create a link instead: dps-node share PATH',
  }),
  fewerCopiesByDevice: () => ({
    code: 'PERMISSION_DENIED',
    message: "a device can't reduce the number of copies of this path",
  }),
  fewerCopiesNeedAdmin: () => ({
    code: 'PERMISSION_DENIED',
    message:
      'only an admin can reduce the number of copies for the root folder or a bucket with object lock',
  }),
  expiryByDevice: () => ({
    code: 'PERMISSION_DENIED',
    message: "a device can't set an expiry time on folders or existing files",
    hint: 'run this on a node',
  }),
  // Buckets and uploads
  bucketIsNotFolder: (name: string) => ({
    code: 'FAILED_PRECONDITION',
    reason: 'IS_BUCKET',
    message: `/${name} can't be a folder: an S3 client has made the bucket s3://${name}`,
    hint: `choose another name, or use an S3 client; to list its objects: dps-node ls s3://${name}`,
  }),
  folderInBucket: () => ({ code: 'INVALID_ARGUMENT', message: 'a bucket has no folders' }),
  notFileInBucket: (kind: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `a bucket can't contain a ${kind}, only files`,
  }),
  lockedObject: () => ({
    code: 'PERMISSION_DENIED',
    message: 'Access Denied because object protected by object lock.',
  }),
  lockedBucket: (name: string) => ({
    code: 'PERMISSION_DENIED',
    message: `${name} is protected by object lock`,
    hint: "it can't be renamed or replaced; an S3 client can delete it after its last version is deleted",
  }),
  moveIntoLockedBucket: (path: string) => ({
    code: 'PERMISSION_DENIED',
    message: `${path} is in a bucket with object lock`,
    hint: 'copy the file there instead',
  }),
  moveIntoUploads: () => ({
    code: 'PERMISSION_DENIED',
    message: '/.s3-uploads is reserved for S3 uploads',
  }),
  folderInUpload: () => ({
    code: 'INVALID_ARGUMENT',
    message: "an unfinished upload can't contain folders",
  }),
  uploadInItself: () => ({
    code: 'INVALID_ARGUMENT',
    message: "a folder can't be in an upload for itself",
  }),
  // Restoring
  versionGone: () => ({
    code: 'NOT_FOUND',
    message: 'this version is no longer kept',
    hint: 'list what can be restored: dps-node trash ls',
  }),
  contentNotKept: (path: string) => ({
    code: 'NOT_FOUND',
    message: `this version of ${path} is no longer stored`,
  }),
  restoreOverEntry: (path: string) => ({
    code: 'ALREADY_EXISTS',
    message: `${path} exists`,
    hint: `rename it first: dps-node mv ${posixWord(path)} ${posixWord(`${path} (new)`)}`,
  }),
  parentRemoved: (name: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `the folder that contained '${name}' was removed`,
  }),
  lostInVault: () => ({
    code: 'FAILED_PRECONDITION',
    message: 'a vault has lost this file, and a later version still refers to the lost data',
    hint: 'first put that version again, or purge it; list it with: dps-node repair ls',
  }),
  // Policies, expiry and quotas
  unknownPolicy: (name: string) => ({
    code: 'NOT_FOUND',
    message: `there is no policy '${name}'`,
    hint: 'list the policies with: dps-node policy ls',
  }),
  tooManyPolicies: (max: string) => ({
    code: 'RESOURCE_EXHAUSTED',
    message: `at most ${max} folders can have their own policy`,
  }),
  tooManyQuotas: (max: string) => ({
    code: 'RESOURCE_EXHAUSTED',
    message: `at most ${max} folders can have their own quota`,
  }),
  tooManyWindows: (max: string) => ({
    code: 'RESOURCE_EXHAUSTED',
    message: `at most ${max} folders can have their own retention time`,
    hint: 'list them: dps-node trash keep',
  }),
  rootExpiry: () => ({ code: 'INVALID_ARGUMENT', message: "the root folder can't expire" }),
  expiryTooLate: () => ({
    code: 'INVALID_ARGUMENT',
    message: 'the expiry time must be within 100 years',
  }),
  hasQuota: (path: string, limited: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `${path} can't be moved or removed, because ${limited === path ? 'it' : limited} has a quota`,
    hint: `an admin can remove the quota: dps-node quota rm ${posixWord(limited)}`,
  }),
  folderFull: (path: string, budget: string, limit: string) => ({
    code: 'RESOURCE_EXHAUSTED',
    reason: 'QUOTA_EXCEEDED',
    message: `${path} is full (${BUDGETS[budget]!.limit} is ${limit})`,
    hint: BUDGETS[budget]!.hint(posixWord(path)),
  }),
  sharedQuotaFull: (path: string, budget: string, own: string) => ({
    code: 'RESOURCE_EXHAUSTED',
    reason: 'QUOTA_EXCEEDED',
    message: `${own} is full (it shares the quota of ${path})`,
    hint: `ask an admin to raise the quota of ${posixWord(path)}${remedyBelow(budget, own)}`,
  }),
  hiddenQuotaFull: () => ({
    code: 'RESOURCE_EXHAUSTED',
    reason: 'QUOTA_EXCEEDED',
    message: 'the storage quota has been reached',
    hint: 'ask an admin to raise the quota',
  }),
  driveTooLarge: () => ({
    code: 'RESOURCE_EXHAUSTED',
    message: "the total size of all files can't be represented",
  }),
  // Malformed commands
  noTransaction: () => ({
    code: 'FAILED_PRECONDITION',
    message: 'a file is put under no transaction',
  }),
  invalidFile: () => ({
    code: 'INVALID_ARGUMENT',
    message: 'no file id, or too long a name of a policy',
  }),
  noBundle: () => ({ code: 'INVALID_ARGUMENT', message: 'a file has no bundle' }),
  noPlacement: () => ({ code: 'INVALID_ARGUMENT', message: 'a file has no placement' }),
  noPath: () => ({ code: 'INVALID_ARGUMENT', message: 'no path is given' }),
  sliceAsFile: () => ({
    code: 'INVALID_ARGUMENT',
    message: 'this CID names an erasure coded slice, not a file',
  }),
  tooFewSegments: () => ({ code: 'INVALID_ARGUMENT', message: 'a file has too few segments' }),
  sliceOfOtherExtent: () => ({
    code: 'ALREADY_EXISTS',
    message: 'the slice belongs to another extent',
  }),
  sliceHolders: () => ({
    code: 'INVALID_ARGUMENT',
    message: 'each slice of an extent needs one holder',
  }),
  tooFewHolders: () => ({
    code: 'INVALID_ARGUMENT',
    message: 'too few holders of an extent have its bytes',
  }),
  holderCount: (max: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `an extent needs 1 to ${max} different holders`,
  }),
  notMember: (peerId: string) => ({
    code: 'FAILED_PRECONDITION',
    message: `${peerId} is not a member of the cluster`,
  }),
  wrongSize: (actual: string, expected: string) => ({
    code: 'INVALID_ARGUMENT',
    message: `the content has ${actual} bytes, not ${expected}`,
  }),
} satisfies Record<string, (...args: string[]) => ErrorParts>

export type StateErrorKind = keyof typeof STATE_ERRORS

/** An error that a result can store as a kind and arguments. */
export class StateError extends DpsError {
  readonly kind: StateErrorKind
  readonly args: readonly string[]

  constructor(kind: StateErrorKind, args: readonly string[]) {
    const build: (...args: string[]) => ErrorParts = STATE_ERRORS[kind]
    const { code, message, ...options } = build(...args)
    super(code, message, options)
    this.kind = kind
    this.args = args
  }
}

type Arguments<T> = { [At in keyof T]: string | number }

/** Creates the error of a kind. */
export function stateError<K extends StateErrorKind>(
  kind: K,
  ...args: Arguments<Parameters<(typeof STATE_ERRORS)[K]>>
): StateError {
  return new StateError(kind, (args as (string | number)[]).map(String))
}

/** Checks whether this program knows a kind of error. A newer member may send others. */
export function isStateErrorKind(kind: string): kind is StateErrorKind {
  return Object.hasOwn(STATE_ERRORS, kind)
}

function remedyBelow(budget: string, own: string): string {
  const remedy = BUDGETS[budget]!.hintBelow?.(posixWord(own))
  return remedy === undefined ? '' : `, or ${remedy}`
}
