/**
 * Writes all mutants of a source file into it at once. At run time, `__isMutant(id)` chooses which
 * one is active.
 */
import ts from 'typescript'

const Kind = ts.SyntaxKind
const OTHER_OPERATOR = { '<': '<=', '<=': '<', '>': '>=', '>=': '>', '+': '-', '-': '+', '*': '/' }
const COMPARISONS = ['===', '!==', '<', '<=', '>', '>=']
const OTHER_METHOD = {
  every: 'some',
  some: 'every',
  startsWith: 'includes',
  min: 'max',
  max: 'min',
}
/** A mutant leaves these calls out. */
const REFINING_METHODS =
  /^(filter|sort|slice|trim|normalize|toLowerCase|replace|replaceAll|update)$/

/**
 * @param mutants the new ones are appended, each as `{ file, line, original, replacement }`. Its
 *   place is its id
 * @param functions the names of the only functions that get mutants. Undefined: all
 * @returns the source with its mutants. Code that runs while the module is loaded and `new` of
 *   errors and promises have none
 */
export function withMutants(file, text, mutants, functions) {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true)
  const add = (node, replacement) => {
    const line = source.getLineAndCharacterOfPosition(node.getStart()).line + 1
    return `__isMutant(${mutants.push({ file, line, original: node.getText(), replacement }) - 1})`
  }
  const isWanted = (node) => {
    if (!ts.isFunctionLike(node)) return false
    const name = ts.isConstructorDeclaration(node)
      ? 'constructor'
      : ts.getNameOfDeclaration(node)?.getText()
    return functions?.includes(name) ?? true
  }
  const write = (node, isInFunction) => {
    if (ts.isTypeNode(node) || ts.isThrowStatement(node) || isLeftAlone(node)) return node.getText()
    let written = ''
    let at = node.getStart()
    node.forEachChild((child) => {
      const isInside = isInFunction || isWanted(node)
      written += text.slice(at, child.getStart()) + write(child, isInside)
      at = child.end
    })
    written += text.slice(at, node.end)
    if (!isInFunction) return written
    if (ts.isExpressionStatement(node) && !written.startsWith('super(')) {
      return `{ if (!${add(node, '')}) ${written} }`
    }
    for (const other of replacementsOf(node)) {
      written = `(${add(node, other)} ? (${other}) : ${written})`
    }
    return written
  }
  return write(source, false)
}

/** A promise that never settles could block a queue of its module, and with it all later tests. */
function isLeftAlone(node) {
  return ts.isNewExpression(node) && /Error$|^Promise$/.test(node.expression.getText())
}

function replacementsOf(node) {
  if (node.kind === Kind.TrueKeyword) return ['false']
  if (node.kind === Kind.FalseKeyword) return ['true']
  return [...constantsFor(node), ...variantsOf(node)]
}

/**
 * A part of `a && b` only becomes true: as false, it would be the same mutant as that of the whole.
 */
function constantsFor(node) {
  const { parent } = node
  if (!ts.isExpression(node)) return []
  if (operatorOf(parent) === '&&') return ['true']
  if (operatorOf(parent) === '||') return ['false']
  const isCondition = ts.isIfStatement(parent) || parent.condition === node
  const isTest = [...COMPARISONS, '&&', '||'].includes(operatorOf(node))
  const isNegation = ts.isPrefixUnaryExpression(node) && node.operator === Kind.ExclamationToken
  const isInner = ts.isParenthesizedExpression(parent)
  return isCondition || ((isTest || isNegation) && !isInner) ? ['true', 'false'] : []
}

function operatorOf(node) {
  return ts.isBinaryExpression(node) ? node.operatorToken.getText() : undefined
}

function variantsOf(node) {
  const other = OTHER_OPERATOR[operatorOf(node)]
  if (other !== undefined) return [`${node.left.getText()} ${other} ${node.right.getText()}`]
  if (ts.isIdentifier(node) && /^[A-Z_]+_(MS|MAX|MIN)$/.test(node.text)) {
    return node.parent.name === node ? [] : [`${node.text} * 2`]
  }
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return []
  if (ts.isOptionalChain(node)) return []
  const { expression: target, name } = node.expression
  const call = (on, method) => `${on}.${method}(${node.arguments.map((one) => one.getText())})`
  if (REFINING_METHODS.test(name.text)) return [target.getText()]
  if (Object.hasOwn(OTHER_METHOD, name.text))
    return [call(target.getText(), OTHER_METHOD[name.text])]
  const pattern = patternOf(target) ?? ''
  const unanchored = [pattern.replace(/^\/\^/, '/'), pattern.replace(/\$(\/\w*)$/, '$1')]
  return unanchored.filter((one) => one !== pattern).map((one) => call(one, name.text))
}

/** The text of a regular expression, also if a constant of the file names it. */
function patternOf(node) {
  const constants = node
    .getSourceFile()
    .statements.flatMap((one) => one.declarationList?.declarations ?? [])
  const value = constants.find(({ name }) => name.getText() === node.getText())?.initializer ?? node
  return ts.isRegularExpressionLiteral(value) ? value.text : undefined
}
