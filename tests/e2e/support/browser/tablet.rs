//! What a tablet does to a page: touches, and suspended tabs.

use serde_json::json;

use super::{Browser, Engine};

const DRAG_STEPS: i32 = 10;

impl Browser {
    /// Drags a finger from the centre of an element. Only Chromium emulates a touch screen, so other browsers get
    /// synthetic events, which don't scroll natively.
    pub fn drag_finger(&mut self, selector: &str, right: i32, down: i32) {
        let centre = self.value(&format!(
            "{{ const box = document.querySelector({selector:?}).getBoundingClientRect();
                const centre = [box.x + box.width / 2, box.y + box.height / 2].map(Math.round);
                window.touched = document.elementFromPoint(...centre);
                centre }}"
        ));
        let (x, y): (i32, i32) = serde_json::from_value(centre).unwrap();

        self.touch("touchStart", &[(x, y)]);
        for step in 1..=DRAG_STEPS {
            self.touch("touchMove", &[(x + right * step / DRAG_STEPS, y + down * step / DRAG_STEPS)]);
        }
        self.touch("touchEnd", &[]);
    }

    fn touch(&mut self, kind: &str, fingers: &[(i32, i32)]) {
        if self.engine == Engine::Chromium {
            let points: Vec<_> = fingers.iter().map(|(x, y)| json!({ "x": x, "y": y })).collect();
            self.call("Input.dispatchTouchEvent", json!({ "type": kind, "touchPoints": points }));
        } else {
            let touches: Vec<_> = fingers.iter().map(|(x, y)| json!({ "clientX": x, "clientY": y })).collect();
            let event = format!("new Event('{}', {{ bubbles: true, cancelable: true }})", kind.to_lowercase());
            self.value(&format!("touched.dispatchEvent(Object.assign({event}, {}))", json!({ "touches": touches })));
        }
    }

    /// Runs `action` while the tab in the background runs no scripts, but keeps its locks.
    pub fn with_other_tab_suspended(&mut self, action: impl FnOnce(&mut Self)) {
        assert!(self.engine == Engine::Chromium, "only Chromium can suspend a tab");
        self.call_other_tab("Debugger.enable");
        self.call_other_tab("Debugger.pause");
        action(self);
        self.call_other_tab("Debugger.disable");
    }

    fn call_other_tab(&mut self, method: &str) {
        let current = std::mem::replace(&mut self.session, self.other_session.clone().unwrap());
        self.call(method, json!({}));
        self.session = current;
    }
}
