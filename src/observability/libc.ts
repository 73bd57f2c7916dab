/** Calls the two functions of Linux's C library that Node.js doesn't offer. Each is optional: without it, a node only uses more memory. */

const F_SETFD = 2
const STANDARD_STREAMS = [0, 1, 2]

/** Returns a function of the C library from its C prototype, or undefined if this system doesn't have it. */
async function libcFunction<Call>(prototype: string): Promise<Call | undefined> {
  if (process.platform !== 'linux') return undefined
  try {
    const { load } = await import('koffi')
    return load(null).func(prototype) as Call
  } catch {
    // The compiled module isn't installed, or the C library isn't glibc.
    return undefined
  }
}

let mallocTrim: Promise<((paddingBytes: number) => number) | undefined> | undefined

/**
 * Returns the free pages of the C heap to the system, with `malloc_trim(3)`. By itself, glibc returns only the end of
 * its heap, so a single buffer that outlives a transfer keeps all memory below it. Does nothing without glibc.
 */
export async function trimNativeHeap(): Promise<void> {
  mallocTrim ??= libcFunction('int malloc_trim(size_t padding)')
  const trim = await mallocTrim
  trim?.(0)
}

/** Replaces the program of this process, as `execve(2)` does. It keeps its id and its standard streams. */
export type Execve = (file: string, args: string[], env: NodeJS.ProcessEnv) => void

/** Returns `process.execve`, or the C library's function before Node.js 22.15. Undefined if there is neither. Not for Windows. */
export async function findExecve(): Promise<Execve | undefined> {
  if ('execve' in process) return process.execve as Execve
  type Strings = (string | null)[]
  const fcntl = await libcFunction<(...args: unknown[]) => number>('int fcntl(int, int, ...)')
  const execve = await libcFunction<(file: string, args: Strings, env: Strings) => number>(
    'int execve(const char *file, const char **args, const char **env)',
  )
  if (fcntl === undefined || execve === undefined) return undefined
  return (file, args, env) => {
    // Node.js marks all descriptors as close-on-exec.
    for (const descriptor of STANDARD_STREAMS) fcntl(descriptor, F_SETFD, 'int', 0)
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
    execve(file, [...args, null], [...variables, null])
  }
}
