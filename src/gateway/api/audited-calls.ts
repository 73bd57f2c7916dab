/** Decides which calls the audit log contains. */
import type { DpsError, ErrorCode } from '../../base/index.js'
import { EVERYTHING, isAnonymous, type Verb } from '../access/principal.js'
import type { AuditedCall, AuditLog } from '../audit/audit-log.js'
import type { ApiCall } from './api-call.js'

/** The verbs of calls that can change something. */
const CHANGING: ReadonlySet<Verb> = new Set<Verb>([
  'write',
  'self',
  'local',
  'manage',
  'login',
  'drop',
])

/** Calls that continue another one, which is in the log: it has opened the file, or begun the upload. */
const CONTINUED = new Set([
  'Http/uploadAppend',
  'S3/UploadPart',
  'EditService/WriteFile',
  'EditService/ResizeFile',
  'EditService/ZeroRange',
  'EditService/CopyRange',
  'EditService/SetFileAttributes',
  'EditService/SyncFile',
])

const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
])

const LOGINS = ['Http/login', 'Http/openIdLogin']

/** Adds a call that has ended to the log, if it belongs there. */
export function audit(
  log: Pick<AuditLog, 'change' | 'changeAnonymously' | 'refuse'>,
  call: ApiCall,
  error?: DpsError,
): void {
  const isLogin = LOGINS.includes(call.name)
  // Anybody can cause these failures, so they must not displace the changes.
  const isOfAnybody = isLogin || (isAnonymous(call.principal) && isChange(call))
  const isRefused = error !== undefined && (isOfAnybody || REFUSALS.has(error.code))
  if (isRefused) log.refuse(audited(call, error.code))
  else if (isOfAnybody && !isLogin) log.changeAnonymously(audited(call, 'OK'))
  else if (isLogin || isChange(call)) log.change(audited(call, error?.code ?? 'OK'))
}

function isChange({ verb, isSafe, name }: ApiCall): boolean {
  return CHANGING.has(verb) && !isSafe && !CONTINUED.has(name)
}

function audited(call: ApiCall, code: AuditedCall['code']): AuditedCall {
  const { principal, from, name: method, subject, options } = call
  const paths = call.paths === EVERYTHING ? [] : call.paths
  // Before a login, the sender is nobody. The subject is the user who logs in.
  const who = LOGINS.includes(method)
    ? { who: subject, subject: '' }
    : { who: principal.name, subject }
  return { ...who, from, method, paths, code, requestId: options.requestId }
}
