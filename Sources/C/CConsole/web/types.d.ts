// The types that all modules share, and what the console uses of its libraries.

/** A row of the schema `dataprism`. The query beside its use names the columns. */
type Row = Record<string, any>;

type Child = Node | string | number | null | undefined | false | Child[];

/** A value of a user's row. A number stays text, so it keeps all its digits. */
interface Cell { kind: 'null' | 'number' | 'text' | 'other'; text: string }

interface Answer { columns: string[]; rows: Cell[][]; isCut: boolean; hasRows: boolean; stale: string[]; notice: string; milliseconds: number }

interface Named { schema: string; name: string }

interface Relation extends Named {
  id: string; kind: string; owner: string; key: string[]; comment: string | null;
  may_read: boolean; may_read_dead_letters: boolean; may_steer: boolean; owns: boolean;
  inputs: Relation[]; readers: Relation[];
  /** Only for a group in the overview of the graph. */
  members?: Relation[];
}

interface Column<Item = Row> { title: string; cell: (item: Item) => Child; style?: 'number' | 'prose' | 'actions' }

/** A page puts its parts into `root`. `signal` ends when the user leaves it. `path` is the rest of its address. */
type Page = (root: HTMLElement, signal: AbortSignal, path: string[]) => void | Promise<void>;

interface Place { line: number; ch: number }

interface Editor {
  getValue(): string;
  setValue(text: string): void;
  getSelection(): string;
  getCursor(which?: 'from'): Place;
  setCursor(place: Place): void;
  scrollIntoView(place: Place, margin: number): void;
  getLine(line: number): string;
  replaceSelection(text: string): void;
  posFromIndex(index: number): Place;
  indexFromPos(place: Place): number;
  getTokenTypeAt(place: Place): string | null;
  markText(from: Place, to: Place, options: {className: string}): {clear(): void};
  addLineWidget(line: number, node: HTMLElement): {clear(): void};
  showHint(options: {hint: () => object; completeSingle: boolean}): void;
  on(event: 'change' | 'inputRead', handler: (editor: Editor, change: {text: string[]}) => void): void;
  focus(): void;
  refresh(): void;
}

interface ChartInstance { data: {labels: string[]; datasets: object[]}; options: object; update(): void; destroy(): void }

interface LayoutGraph {
  setGraph(options: object): void;
  setNode(id: string, size: {width: number; height: number}): void;
  setEdge(from: string, to: string, label: object): void;
  node(id: string): {x: number; y: number};
  edge(from: string, to: string): {points: {x: number; y: number}[]};
  graph(): {width: number; height: number};
}

interface Window {
  CodeMirror: {
    (parent: HTMLElement, options: object): Editor;
    runMode(text: string, mode: string, onToken: (text: string, style?: string) => void): void;
    resolveMode(name: string): {keywords: Record<string, boolean>};
    defineMIME(name: string, mode: object): void;
  };
  Chart: new (canvas: HTMLCanvasElement, configuration: object) => ChartInstance;
  dagre: {graphlib: {Graph: new () => LayoutGraph}; layout(graph: LayoutGraph): void};
}
