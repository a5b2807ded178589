"""Tests the pool with scikit-learn and in a Jupyter notebook."""

import os
import pathlib
import unittest

import joblib
import zorilla_grid  # noqa: F401
from jupyter_client.manager import run_kernel
from sklearn.datasets import load_digits
from sklearn.model_selection import GridSearchCV, cross_val_score
from sklearn.svm import SVC


class Programs(unittest.TestCase):
    def test_scikit_learn(self):
        x, y = load_digits(return_X_y=True)
        with joblib.parallel_config("zorilla"):
            search = GridSearchCV(SVC(), {"gamma": [1e-6, 1e-3]}, cv=2).fit(x, y)
            elsewhere = cross_val_score(SVC(), x, y, cv=2, scoring=lambda *_: float("ZORILLA_JOB" in os.environ))
            with self.assertRaises(ZeroDivisionError):
                joblib.Parallel()(joblib.delayed(divmod)(1, i) for i in range(100))
        self.assertEqual(search.best_params_, {"gamma": 1e-3})
        self.assertEqual(list(elsewhere), [1, 1])

    def test_notebook(self):
        def cell(code):
            shown = []
            reply = kernel.execute_interactive(code, output_hook=lambda m: shown.append(m["content"].get("text", "")), timeout=200)
            self.assertEqual(reply["content"]["status"], "ok", reply)
            return "".join(shown)

        module = pathlib.Path("greeting.py")
        module.write_text("text = 'hello'")
        with run_kernel() as kernel:
            cell("import greeting, zorilla_grid; pool = zorilla_grid.Executor(1)\ndef greet(): print(greeting.text)")
            self.assertIn("hello\n", cell("pool.submit(greet).result()"))
            module.write_text("text = 'again'")
            self.assertIn("again\n", cell("pool.submit(greet).result()"))
            cell("pool.shutdown()")


if __name__ == "__main__":
    unittest.main()
