// The editor's text area. This module and CodeMirror are loaded when the first file is opened.

import { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
import { LRLanguage, bracketMatching, indentService, syntaxHighlighting } from "@codemirror/language";
import { lintGutter, linter } from "@codemirror/lint";
import { EditorState, Transaction } from "@codemirror/state";
import { EditorView, highlightActiveLine, highlightSpecialChars, keymap, lineNumbers } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { parser } from "@lezer/yaml";
import { edit, findProblem, isYaml, keyOf } from "./files.js";

const YAML = [
  LRLanguage.define({ parser, languageData: { commentTokens: { line: "#" } } }),
  syntaxHighlighting(classHighlighter),
  linter(diagnose, { delay: 500 }),
  lintGutter(),
];

const BASICS = [
  lineNumbers(),
  history(),
  highlightActiveLine(),
  highlightSpecialChars({ addSpecialChars: /\u00a0/ }),
  bracketMatching(),
  // A new line keeps the indentation of the one above.
  indentService.of(() => null),
  keymap.of([...defaultKeymap, ...historyKeymap, indentWithTab]),
  EditorView.contentAttributes.of({ "aria-label": "File contents. Press Escape, then Tab, to leave.", tabindex: "0" }),
  EditorView.updateListener.of(({ transactions, state }) => {
    if (transactions.some((change) => change.docChanged && !change.annotation(Transaction.remote))) {
      edit({ text: state.doc.toString() });
    }
  }),
];

const view = new EditorView();
let shownKey = "";

/**
 * Makes the text area match a file.
 * @param {import("./files.js").OpenFile} file
 * @param {HTMLElement} holder
 */
export function showFile(file, holder) {
  if (view.dom.parentNode !== holder) {
    holder.append(view.dom);
  }

  if (keyOf(file) !== shownKey) {
    shownKey = keyOf(file);
    view.setState(EditorState.create({ doc: file.text, extensions: [BASICS, isYaml(file.path) ? YAML : []] }));
  } else if (file.text !== view.state.doc.toString()) {
    view.dispatch({
      changes: { from: 0, to: view.state.doc.length, insert: file.text },
      selection: { anchor: Math.min(view.state.selection.main.head, file.text.length) },
      annotations: Transaction.remote.of(true),
    });
  }
}

/** @param {number} [line] Where to put the cursor. */
export function focus(line) {
  if (line) {
    const { doc } = view.state;
    view.dispatch({ selection: { anchor: doc.line(Math.min(line, doc.lines)).to }, scrollIntoView: true });
  }
  view.focus();
}

/**
 * @param {EditorView} editor
 * @returns {Promise<import("@codemirror/lint").Diagnostic[]>}
 */
async function diagnose({ state: { doc } }) {
  const problem = await findProblem(doc.toString());
  if (!problem) {
    return [];
  }

  const { to, text } = doc.line(Math.min(problem.line, doc.lines));
  return [{ from: to - text.trimStart().length, to, severity: "error", message: problem.message }];
}
